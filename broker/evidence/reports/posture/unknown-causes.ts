/** Lists the causes of an unknown result that quote nothing, so they can also serve as its remedy. */

import { advice, mention, type Text } from '../../../common/advice.ts';

const RENEW = 'review it, and write a new baseline';

const CAUSES = {
  unread: 'a call that this check needs failed or was denied',
  partial:
    "not every broker was read in full: list each in the client profile's `controls`, and use a role without a `scope`",
  undatedFinding: advice`the log no longer says when an open reconciliation finding was raised: investigate it, and close it with ${mention('audit acknowledge')}`,
  untestedReplica: advice`a replica has not been self-tested yet: ${mention('tokens status')} shows the state of its token`,
  undatedPin: 'the broker has not found the date of this PIN in its audit log yet: try again',
  unreadPolicy: 'its policy could not be read',
  unreadSettings: 'its settings could not be read',
  unreadBroker: 'it is in the baseline, but was not read: if you removed it, write a new baseline',
  newBroker: `it is not in the baseline: ${RENEW}`,
  noEarlierPolicy: `the baseline lacks its policy: ${RENEW}`,
  noEarlierKeys: `it changed, and the baseline does not say which keys existed: ${RENEW}`,
  noEarlierSettings: `the baseline lacks its settings: ${RENEW}`,
} as const;

export function unknownCause(name: keyof typeof CAUSES): string {
  return String(CAUSES[name]);
}

/** Returns the listed cause that is the whole of `detail`. Any other detail may quote an error. */
export function listedCause(detail: string): Text | undefined {
  return Object.values(CAUSES).find((cause) => String(cause) === detail);
}
