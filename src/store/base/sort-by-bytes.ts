/**
 * Sorts many byte strings. A comparison reads two strings at random places in memory, and a million strings
 * need twenty million comparisons. Here a few bytes of each string are packed into a number together with the
 * string's position, and the numbers are sorted. Strings that agree in those bytes are then sorted by the
 * next bytes.
 */

/**
 * Number of values that one position can have: the 256 bytes, and "end of string", which sorts before all of
 * them.
 */
const SYMBOLS = 257;

/**
 * Returns the indexes of the strings in byte order. Yields whenever it has read about `sliceSize` strings, so
 * that the caller can pause.
 */
export function* orderByBytes(texts: readonly string[], sliceSize: number): Generator<void, Uint32Array> {
  const { length } = texts;
  const order = new Uint32Array(length);
  for (let at = 0; at < length; at++) order[at] = at;
  const packed = new Float64Array(length);
  const scale = 2 ** (32 - Math.clz32(length));
  let width = 0;
  for (let range = scale * SYMBOLS; range <= Number.MAX_SAFE_INTEGER; range *= SYMBOLS) width++;
  let work = 0;
  const endsSlice = (count: number): boolean => (work = work + count < sliceSize ? work + count : 0) === 0;
  /** Unsorted ranges of `order`, whose strings have the same first `depth` bytes. */
  const parts = [{ from: 0, to: length, depth: 0 }];
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    const { from, to } = part;
    let shared = texts[order[from] ?? 0] ?? '';
    for (let start = from; start < to && shared.length > part.depth; start += sliceSize) {
      const end = Math.min(start + sliceSize, to);
      shared = sharedPrefix(shared, texts, order.subarray(start, end), part.depth);
      if (endsSlice(end - start)) yield;
    }
    const depth = shared.length;
    for (let start = from; start < to; start += sliceSize) {
      const end = Math.min(start + sliceSize, to);
      for (let at = start; at < end; at++) {
        const position = order[at] ?? 0;
        packed[at] = symbolsOf(texts[position] ?? '', depth, width) * scale + position;
      }
      packed.subarray(start, end).sort();
      if (endsSlice(end - start)) yield;
    }
    for (let sorted = sliceSize; sorted < to - from; sorted *= 2)
      for (let start = from; start + sorted < to; start += 2 * sorted) {
        merge(packed.subarray(start, Math.min(start + 2 * sorted, to)), sorted);
        yield;
      }
    for (let start = from, end = from; start < to; start = end) {
      const symbols = Math.floor((packed[start] ?? 0) / scale);
      const base = symbols * scale;
      for (; end < to && (packed[end] ?? 0) < base + scale; end++) order[end] = (packed[end] ?? 0) - base;
      // Sort a run of strings with the same bytes further, unless they have ended, in which case they are
      // equal.
      if (end - start > 1 && symbols % SYMBOLS !== 0)
        parts.push({ from: start, to: end, depth: depth + width });
      if (endsSlice(1)) yield;
    }
  }
  return order;
}

/** Sorts numbers that are in order before `middle`, and from there on. */
function merge(numbers: Float64Array, middle: number): void {
  const first = numbers.slice(0, middle);
  for (let left = 0, right = middle, at = 0; left < middle; at++) {
    const takesRight = right < numbers.length && (numbers[right] ?? 0) < (first[left] ?? 0);
    numbers[at] = (takesRight ? numbers[right++] : first[left++]) ?? 0;
  }
}

/**
 * Returns the common prefix of `first` and the strings at these positions. The first `known` bytes are known
 * to match.
 */
function sharedPrefix(
  first: string,
  texts: readonly string[],
  positions: Uint32Array,
  known: number,
): string {
  let shared = first.length;
  for (let at = 0; at < positions.length && shared > known; at++) {
    const text = texts[positions[at] ?? 0] ?? '';
    const most = Math.min(shared, text.length);
    shared = known;
    while (shared < most && text.charCodeAt(shared) === first.charCodeAt(shared)) shared++;
  }
  return first.slice(0, shared);
}

function symbolsOf(text: string, from: number, count: number): number {
  let symbols = 0;
  for (let at = from; at < from + count; at++)
    symbols = symbols * SYMBOLS + (at < text.length ? text.charCodeAt(at) + 1 : 0);
  return symbols;
}
