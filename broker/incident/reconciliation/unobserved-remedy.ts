/** Says how to detect direct use of a token, from what its HSM profile knows about the device's records. */

import type { Profile } from '../../../hsm-adapters/profiles/profile.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';

const GUIDE = 'docs/guides/reconcile.md';
const RELOAD: Step = { command: lastmileLine`config reload` };

/** For a token whose direct use nothing can reveal. */
export function limitAccessStep(why: string): Step {
  return {
    page: `${GUIDE}#when-nothing-can-be-detected`,
    note: `${why}, so nothing can detect direct use: limit who can reach the HSM, then accept the risk`,
  };
}

export function unobservedRemedy(token: string, profile: Profile | undefined, isCluster: boolean): Remedy {
  const record = profile?.usageRecord;
  if (profile === undefined || record === undefined) {
    const note = "add the HSM's usage log or counter to `reconciliation.tokens`";
    return [{ page: `${GUIDE}#configure-the-hsms-count`, note }];
  }
  const page = `docs/hsm/${profile.name}.md#detect-direct-use` as const;
  const listToken: Step = { setting: 'reconciliation.tokens', note: `add an entry for token ${token}` };
  const counters = (first: Step): Remedy => {
    if (!isCluster) return [first, listToken, RELOAD];
    return [
      {
        ...limitAccessStep("a counter cannot tell members' uses apart"),
        when: 'other members use the same keys on it',
      },
      { ...first, when: 'only this member uses them' },
    ];
  };
  switch (record) {
    case 'none':
      return [limitAccessStep('the token has no usage log or counter to read')];
    case 'collected log':
      return [
        { page, note: "run `audit collect-yubihsm` as a service, which collects the device's log" },
        listToken,
        RELOAD,
      ];
    case 'vendor log':
      return [
        { page, note: "turn on the vendor's log of key use, and convert it with a collector of your own" },
        listToken,
        RELOAD,
      ];
    case 'api counter':
      return counters({
        page,
        note: "set the token's `usage_api`, so that its worker reads each key's counter",
      });
    case 'attribute counter':
      return counters({ page, note: 'give the keys a usage limit, which makes the HSM count their uses' });
    default:
      return record satisfies never;
  }
}
