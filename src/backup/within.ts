/** Rejects if the work takes longer than `ms`. The work itself goes on. */
export async function within<T>(ms: number, work: Promise<T>): Promise<T> {
  const { promise, reject } = Promise.withResolvers<never>();
  using _timer = setTimeout(() => reject(new Error(`no response in ${ms / 1000} s`)), ms);
  return await Promise.race([work, promise]);
}
