/** Selects the counter that a request is charged to. */

import type { Limit } from '../decision.ts';

/** Requests with the same result share a counter. `caller` must be a well-formed SPIFFE ID; it is not revalidated. */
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

/** False if `subject`, a result of `counterSubject`, names another key. */
export function isCounterOfKey({ by }: Pick<Limit, 'by'>, subject: string, key: string): boolean {
  if (by === 'key') return subject === key;
  if (by === 'workload-and-key') return subject.endsWith(` ${key}`);
  return true;
}

/** Returns the workload and the key that a result of `counterSubject` names. Each is empty if it names none. */
export function partsOfSubject(
  { by }: { readonly by: string },
  subject: string,
): { workload: string; key: string } {
  if (by === 'workload') return { workload: subject, key: '' };
  if (by === 'key') return { workload: '', key: subject };
  if (by !== 'workload-and-key') return { workload: '', key: '' };
  const [workload = '', key = ''] = subject.split(' ');
  return { workload, key };
}

function trustDomainOf(spiffeId: string): string {
  const start = 'spiffe://'.length;
  const end = spiffeId.indexOf('/', start);
  return end === -1 ? spiffeId.slice(start) : spiffeId.slice(start, end);
}
