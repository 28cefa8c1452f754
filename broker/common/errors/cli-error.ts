/** The exit codes of `lastmile`, and the error that ends a command with one. */

/** What a command ends with; `lastmile --help` lists them. */
export const EXIT = {
  ok: 0,
  /** Refused or failed: the reason is on standard error. */
  failed: 1,
  /** The command line, a file or a profile is wrong; nothing was sent. */
  usage: 2,
  /** No answer: the broker is away, or the answer did not come in time. */
  unreachable: 3,
  /** The answer is there, and it is: no. A signature, MAC, ciphertext, receipt or log does not verify. */
  unverified: 4,
  /** Nothing that is there is wrong, and something is not there: files of a log, or a broker's confirmation. */
  incomplete: 5,
} as const;
export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/** Ends a command: what failed, what to do next, and with which code. */
export class CliError extends Error {
  override readonly name: string = 'CliError';
  readonly exitCode: ExitCode;
  readonly advice: string | undefined;

  constructor(exitCode: ExitCode, message: string, options: { advice?: string; cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.exitCode = exitCode;
    this.advice = options.advice;
  }
}
