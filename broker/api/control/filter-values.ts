/** Rejects impossible filter values for audit entries and certificates, because an empty result would mislead. */

import { parseInstant } from '../../../policy/names/instant.ts';
import { isKeyName } from '../../../policy/names/key-name.ts';
import { parseSpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import { Failure } from '../../common/errors/failure.ts';
import { UNAUTHENTICATED } from '../../identity/caller.ts';

/** An empty value matches everything. @throws Failure REQUEST_INVALID */
export function requireExactNames({
  workload,
  credential,
  key,
}: Record<'workload' | 'credential' | 'key', string>): void {
  if (!['', 'lastmile', UNAUTHENTICATED].includes(workload) && !/^approver\/./.test(workload)) {
    try {
      parseSpiffeId(workload);
    } catch (cause) {
      if (!(cause instanceof SpiffeIdError)) throw cause;
      throw new Failure(
        'REQUEST_INVALID',
        `workload must be a single SPIFFE ID, not a pattern: ${cause.message}`,
        {
          cause,
        },
      );
    }
  }
  if (credential !== '' && !/^[0-9a-f]{64}$/.test(credential))
    throw new Failure(
      'REQUEST_INVALID',
      'credential must be the SHA-256 of a certificate, in lower-case hex',
    );
  if (key !== '' && !isKeyName(key))
    throw new Failure(
      'REQUEST_INVALID',
      'key must be a single key name, such as payments/jwt, not a pattern',
    );
}

/** Normalises a timestamp to the audit entry format, UTC with milliseconds. @throws Failure REQUEST_INVALID */
export function normalizeTimestamp(text: string): string {
  const time = parseInstant(text);
  if (time === undefined)
    throw new Failure(
      'REQUEST_INVALID',
      'times must be RFC 3339 with an offset, such as 2026-11-21T08:00:00Z',
    );
  return new Date(time).toISOString();
}
