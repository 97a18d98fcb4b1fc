/** A CLI command failed. The message gives the cause and the fix, so no stack trace is printed. */
export class CliError extends Error {
  override readonly name = 'CliError';
}

/** No node has responded, which a monitoring check reports as an error of the cluster. */
export class NoResponse extends CliError {}
