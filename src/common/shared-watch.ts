/**
 * `POST /v1/watch`, with which several watchers share one response. The body is `{"watchers": […]}`, with one
 * {@link SharedWatcher} for each. The response has the events of `GET /v1/watch`, and two more:
 *
 * - `for`: its data lists the positions in `watchers` to which the following events belong.
 * - `end`: that watcher gets no further events. A request of its own tells it why.
 */

export const SHARED_WATCHERS_MAX = 256;
/** The header of a response to `GET /v1/watch` whose watcher may share a response. */
export const SHAREABLE_HEADER = 'kvorum-shareable';

export interface SharedWatcher {
  readonly prefix: string | { readonly base64: string };
  /** Whether the prefix is the whole key. */
  readonly exact: boolean;
  readonly previous: boolean;
  /** The id of the last event that the watcher has received. */
  readonly after: string;
}
