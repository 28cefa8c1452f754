/** Turns the broker's answer that nothing matched into an error, so that no caller can forget to check it. */

import type { LogPosition } from './inputs-and-results.ts';
import { LastmileError } from './transport/errors.ts';

/** The broker's answer to `Verify` or `VerifyMac`. */
export interface Verdict {
  readonly valid: boolean;
  readonly version: number;
  readonly versionsUntried?: boolean;
  readonly log?: LogPosition | null;
}

/** Keeps the answer for the CLI and the agent, whose outputs have a form for it. */
class NoMatch extends LastmileError {
  readonly verdict: Verdict;

  constructor(what: string, { version, versionsUntried, log }: Verdict) {
    const common = { performed: 'yes', metadata: { version: String(version) } } as const;
    if (versionsUntried) {
      const message = `no key version that the broker tried matches the ${what}, but it left others untried: set \`version\``;
      super('VERIFICATION_INCOMPLETE', message, { ...common, code: 'FAILED_PRECONDITION' });
    } else {
      super('VERIFICATION_FAILED', `the ${what} is not valid`, { ...common, code: 'INVALID_ARGUMENT' });
    }
    this.verdict = {
      valid: false,
      version,
      ...(versionsUntried && { versionsUntried }),
      ...(log && { log: { origin: log.origin, leafIndex: log.leafIndex } }),
    };
  }
}

/** @throws LastmileError VERIFICATION_FAILED or VERIFICATION_INCOMPLETE */
export function assertValid(what: 'signature' | 'MAC', verdict: Verdict): void {
  if (verdict.valid !== true) throw new NoMatch(what, verdict);
}

/** Returns the answer behind an error of `assertValid`, and throws any other error. */
export function verdictOf(error: unknown): Verdict {
  if (error instanceof NoMatch) return error.verdict;
  throw error;
}

/** Resolves to false only if the input is not valid. An unfinished search still rejects. */
export async function isValid(verifying: Promise<Verdict>): Promise<boolean> {
  try {
    return (await verifying).valid;
  } catch (error) {
    if (verdictOf(error).versionsUntried) throw error;
    return false;
  }
}
