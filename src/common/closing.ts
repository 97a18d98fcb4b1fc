/**
 * Returns a promise that settles like `closing`. If it rejects because the directory is gone, that is no
 * unhandled rejection: a test may remove its temporary directory without waiting for `close()`.
 */
export function handledIfGone(closing: Promise<void>): Promise<void> {
  const result: Promise<void> = closing.catch((error: unknown) => {
    const { cause } = (error ?? {}) as { cause?: { code?: unknown } | null };
    if (cause?.code === 'WAL_GONE') result.catch(() => undefined);
    throw error;
  });
  return result;
}
