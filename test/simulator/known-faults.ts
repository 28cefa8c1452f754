/** The product's open faults. A run reports them as expected failures. Move a fixed one's scenario to regressions.ts. */

import type { Violation } from './model/verdicts.ts';

interface KnownFault {
  readonly kinds: readonly Violation['kind'][];
  /** A violation must name this among its causes. */
  readonly cause: string;
  /** A short scenario that shows it. */
  readonly scenario: string;
}

export const KNOWN_FAULTS: Readonly<Record<string, KnownFault>> = {
  'denial-counts-disagree': {
    kinds: ['false-count'],
    cause: 'repeated',
    scenario: '1 sign-as-other:0:2 ask-denials',
  },
  'leave-forgets-other-members': {
    kinds: ['false-count', 'false-answer', 'data-destroyed'],
    cause: 'leave',
    scenario: '2 encrypt:1 leave ask-outstanding',
  },
  'destruction-ignores-a-restore': {
    kinds: ['data-destroyed'],
    cause: 'restore',
    scenario: '1 backup encrypt restore repair destroy:0:4 days-pass',
  },
  'key-in-use-is-destroyed': {
    kinds: ['data-destroyed'],
    cause: 'copy-still-read',
    scenario:
      '1 encrypt:1:16 copy:0:53 rotate:2:52 hours-pass:1:31 rewrap:1:33 destroy:1:55 read:0:68 days-pass:1:16',
  },
  'reverted-member-rejoins-unnoticed': {
    kinds: ['false-count', 'false-answer', 'data-destroyed'],
    cause: 'reverted-member',
    scenario: '2 snapshot:1 encrypt:1 hours-pass revert ask-outstanding',
  },
  'member-with-wrong-clock-serves': {
    kinds: ['wrong-time'],
    cause: 'outvoted-clock',
    scenario: '3 wrong-clock:2:9',
  },
  'old-downtime-delays-budget': {
    kinds: ['budget-withheld', 'spent-twice'],
    cause: 'old-unseen-time',
    scenario: '1 downtime days-pass spend-daily:0:9 restart hours-pass:0:1 spend-daily',
  },
  'vacuum-stops-the-survivors': {
    kinds: ['refused'],
    cause: 'vacuum',
    scenario: '3 stop:2 vacuum hours-pass:0:2',
  },
};

export function knownFaultOf(violation: Violation): string | undefined {
  const matches = ({ kinds, cause }: KnownFault) =>
    kinds.includes(violation.kind) && violation.causes.includes(cause);
  return Object.keys(KNOWN_FAULTS).find((name) => matches(KNOWN_FAULTS[name]));
}
