/** Finds the data of a key version that no audit log can count, however complete the log is. */

import type { VersionUse } from '../../audit/entry/version-use.ts';
import { undercountReason } from '../consumers/outstanding-ciphertexts.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { outputOfVersion } from '../rotation/version-output.ts';
import type { CountGap } from './log-evidence.ts';

/** Approvers sign a gap's ID, and scheduled destructions store it. @param uses the key's uses, which only MACs need */
export function uncountedData(version: KeyVersion, uses: readonly VersionUse[]): CountGap[] {
  const reason = undercountReason(version);
  if (reason !== '') return [{ id: 'uses outside the broker', reason }];
  if (version.purpose !== 'mac') return [];
  if (outputOfVersion(version, uses).count === 0) return [];
  return [
    { id: 'stored MACs', reason: 'it has made MACs, and the broker cannot tell which are still stored' },
  ];
}
