/** The exit codes of `lastmile`, and the error that ends a command with one. */

/** `lastmile --help` lists these codes. */
export const EXIT = {
  ok: 0,
  /** The request was refused or failed. The reason is on standard error. */
  failed: 1,
  /** The command line, a file or a client profile is invalid. Nothing was sent. */
  usage: 2,
  /** The broker is unreachable or did not respond in time. */
  unreachable: 3,
  /** Verification of a signature, MAC, ciphertext, receipt or audit log failed. */
  unverified: 4,
  /** No error was found, but something is missing, such as audit log files or a broker's confirmation. */
  incomplete: 5,
  /** `serve` does not start, because the broker was removed from its cluster. */
  removed: 6,
  /** `serve` does not start, because its add-ons are missing and cannot be built. This is `EX_CONFIG`. */
  notBuilt: 78,
} as const;
export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export class CliError extends Error {
  override readonly name: string = 'CliError';
  readonly exitCode: ExitCode;
  /** `adviceLines`, joined by line breaks. */
  readonly advice: string | undefined;
  /** Each is printed on one line, so a line break in a quoted name cannot add a step. */
  readonly adviceLines: readonly string[];

  constructor(
    exitCode: ExitCode,
    message: string,
    options: { advice?: string | readonly string[]; cause?: unknown } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.exitCode = exitCode;
    this.adviceLines = [options.advice ?? []].flat();
    this.advice = this.adviceLines.length === 0 ? undefined : this.adviceLines.join('\n');
  }
}
