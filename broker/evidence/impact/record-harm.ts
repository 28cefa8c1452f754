/** Describes rejected ciphertexts and the harm to guess-limited records, for every form of an impact report. */

import type { ImpactReport, LimitedRecords } from '../../incident/impact/report.ts';

type Facts = Pick<ImpactReport, 'rejected' | 'records'>;

export const RECORD_TITLES: Readonly<Record<keyof LimitedRecords, string>> = {
  locked: 'Locked records: no attempts left',
  undetermined: 'Records that may be locked: the log does not show the attempts left',
  weakened: 'Records that lost attempts to failed guesses',
  reopened: 'Records that lost attempts, and got new ones with another epoch',
  forged: 'Records that may be forged: a compromised caller chose their secret, passcode and owner',
};

export function recordClauses(facts: Facts): [count: number, one: string, many: string, rest: string][] {
  const { locked, undetermined, weakened, forged } = facts.records;
  return [
    [
      facts.rejected.count,
      'use was a rejected ciphertext,',
      'uses were rejected ciphertexts,',
      'which returned no plaintext',
    ],
    [locked.count, 'record is', 'records are', 'locked, with no attempts left'],
    [undetermined.count, 'record', 'records', 'may be locked'],
    [weakened.count, 'record has', 'records have', 'fewer attempts left'],
    [forged.count, 'record', 'records', 'may be forged'],
  ];
}

export function recordSteps({ records: { locked, undetermined, forged } }: Facts): string[] {
  const steps = [];
  if (forged.count > 0)
    steps.push(
      'Search your store for the forged records, and replace them. They still decrypt, to a secret that the attacker knows.',
    );
  if (locked.count + undetermined.count > 0)
    steps.push(
      'Tell the owners of locked records. Once the attacker is shut out, raise `decryptionEpoch` in the policy, which gives every record of the key new attempts.',
    );
  return steps;
}
