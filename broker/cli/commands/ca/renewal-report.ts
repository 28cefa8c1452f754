/** Shows the result of `lastmile ca renew`, and decides its exit code. */

import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { stepsText } from '../../broker-files/remaining-steps.ts';
import { table } from '../../shared/output.ts';
import type { RenewFlags } from './options.ts';

export interface Renewal {
  /** False if `--if-due` found nothing to renew. */
  readonly isDue: boolean;
  readonly certificates: readonly {
    readonly file: string;
    readonly expires: string;
    readonly renewed: boolean;
    readonly skipped: string | undefined;
  }[];
  readonly unreachable: readonly string[];
  readonly steps: ReadonlySet<string>;
  /** Why the broker could not confirm anyone's access. */
  readonly brokerError?: Error | undefined;
}

export const UNCHECKED = 'the broker must confirm its access';

export function renewalJson({ certificates, unreachable, steps }: Renewal): object {
  const changed = certificates.some(({ renewed }) => renewed);
  return { changed, certificates, unreachable, nextSteps: [...steps] };
}

export function renewalText({ isDue, certificates, steps }: Renewal, flags: RenewFlags): string {
  if (!isDue) return 'No certificate on this host is due for renewal.\n';
  const rows = certificates.map(({ file, expires, skipped }) => [
    file,
    expires.slice(0, 10),
    skipped ? `skipped: ${skipped}` : doneText(flags),
  ]);
  return table(['CERTIFICATE', 'EXPIRES', 'RESULT'], rows) + stepsText(steps);
}

function doneText(flags: RenewFlags): string {
  if (flags.export !== undefined) return 'exported';
  return flags.newKey === true || flags.csr !== undefined ? 'renewed with a new key' : 'renewed';
}

export function requireRenewed(
  { isDue, certificates, brokerError }: Renewal,
  names: readonly string[],
): void {
  if (!isDue) return;
  if (brokerError !== undefined && certificates.some(({ skipped }) => skipped === UNCHECKED)) {
    throw new CliError(
      EXIT.failed,
      `cannot check which identities are removed or frozen: ${brokerError.message}`,
      { advice: 'with the broker running on its renewed certificate, run this command again' },
    );
  }
  if (certificates.every(({ skipped }) => skipped)) {
    throw new CliError(EXIT.failed, 'no certificate was renewed');
  }
  if (names.length > 0 && certificates.some(({ skipped }) => skipped)) {
    throw new CliError(EXIT.failed, 'some of the named certificates were not renewed');
  }
}
