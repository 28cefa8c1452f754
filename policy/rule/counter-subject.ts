/** Selects the counter that a request is charged to. */

import type { Limit } from '../decision.ts';

/**
 * Returns the party that a limit counts. Requests with the same result share a counter, in the broker and in replays.
 *
 * @param caller a well-formed SPIFFE ID; it is not validated again for each limit
 * @param key empty if the operation uses no key
 * @param onBehalfOf the SPIFFE ID of the delegating subject
 */
export function counterSubject(
  { by, isOfSubject }: Pick<Limit, 'by' | 'isOfSubject'>,
  caller: string,
  key: string,
  onBehalfOf: string = caller,
): string {
  const spiffeId = isOfSubject === true ? onBehalfOf : caller;
  switch (by) {
    case 'subject':
      return onBehalfOf;
    case 'workload':
      return spiffeId;
    case 'key':
      return key;
    case 'workload-and-key':
      return `${spiffeId} ${key}`;
    case 'trust-domain':
      return trustDomainOf(spiffeId);
    case 'rule':
      return '';
    default:
      return by satisfies never;
  }
}

function trustDomainOf(spiffeId: string): string {
  const start = 'spiffe://'.length;
  const end = spiffeId.indexOf('/', start);
  return end === -1 ? spiffeId.slice(start) : spiffeId.slice(start, end);
}
