/** Reports one key's error in a command that goes on with the other keys. */

import { LastmileError } from '../../../client/transport/errors.ts';
import type { CliError } from '../../../common/errors/cli-error.ts';
import { failureReportOf } from '../../shared/failure.ts';

export interface FailedKey {
  readonly key: string;
  readonly why: string;
  /** The ID of the approval request that the key's change needs. */
  readonly approval?: string;
  /** The steps that came with the broker's error, or how to get the approval. */
  readonly remedy?: string | undefined;
}

export function failedKey(key: string, error: LastmileError | CliError): FailedKey {
  const why = error.message;
  if (!(error instanceof LastmileError)) return { key, why };
  const { approval, remedy } = error.metadata;
  if (approval === undefined) return { key, why, remedy };
  return { key, why, approval, remedy: failureReportOf(error)?.advice?.toString() };
}

export function failureLines({ key, why, remedy }: FailedKey): string[] {
  return [`${key}: ${why}`, ...(remedy === undefined ? [] : [`  next: ${remedy}`])];
}
