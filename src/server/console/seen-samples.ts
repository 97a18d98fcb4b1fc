/** The samples that members have reported, so that the charts still show what led up to a crash. */
import { SAMPLE_MS, SAMPLES_MAX } from './history.ts';
import type { Usage } from './views.ts';

type Samples = Usage['samples'];

const AGE_MS_MAX = SAMPLES_MAX * SAMPLE_MS;

export class SeenSamples {
  readonly #byMember = new Map<string, { readonly at: number; readonly samples: Samples }>();

  /** Returns the reported samples, after the older ones that the member has lost. `now`: monotonic ms. */
  merge(id: string, reported: Samples, now: number): Samples {
    for (const [member, { at }] of this.#byMember) if (now - at > AGE_MS_MAX) this.#byMember.delete(member);
    const seen = this.#byMember.get(id) ?? { at: now, samples: [] };
    // The age of a sample varies with the delay of its report.
    const ageMsMin = reported[0] === undefined ? 0 : reported[0].ageMs + SAMPLE_MS;
    const samples = seen.samples
      .map((sample) => ({ ...sample, ageMs: Math.round(sample.ageMs + now - seen.at) }))
      .filter(({ ageMs }) => ageMs >= ageMsMin && ageMs <= AGE_MS_MAX)
      .concat(reported);
    this.#byMember.set(id, { at: now, samples });
    return samples;
  }
}
