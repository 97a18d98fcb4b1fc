/** Parses the server-sent events of `GET /v1/watch`. */

export interface ServerEvent {
  readonly name: string;
  readonly id: string;
  readonly data: string;
}

/** Yields only complete events. */
export async function* serverEvents(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<ServerEvent> {
  const decoder = new TextDecoder();
  const fields = new Map<string, string>();
  let partialLine = '';
  for await (const chunk of chunks) {
    // Does not use readline, which also ends a line at U+2028, and reads ahead.
    const lines = decoder.decode(chunk, { stream: true }).split('\n');
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop() ?? '';
    for (const line of lines) {
      const colon = line.indexOf(': ');
      if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 2));
      if (line !== '' || !fields.has('data')) continue;
      yield { name: fields.get('event') ?? '', id: fields.get('id') ?? '', data: fields.get('data') ?? '' };
      fields.clear();
    }
  }
}
