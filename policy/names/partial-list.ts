/**
 * Defines how a list claim is recorded if it is too long: the items that the issuer's `record_items` names, then one
 * object that describes the rest. A reader can thus prove that an item is absent, and never mistakes a part for the whole.
 */

import { hash } from 'node:crypto';

/** 24 bits. A match does not prove that an item is present, because someone may choose a group's name to collide. */
const DIGEST_LENGTH = 4;
const OMISSION = /^\[(?:.*,)?\{"@omitted":"([\w-]*)","sha256":"([\w-]{43})"\}\]$/s;

const digestOf = (text: string): string => hash('sha256', text, 'base64url');
const shortDigestOf = (item: string): string => digestOf(item).slice(0, DIGEST_LENGTH);

/** Returns the text to record for `list`, with only the `wanted` items. */
export function partialList(list: readonly unknown[], wanted: readonly string[]): string {
  const items = [...new Set(list.filter((one) => typeof one !== 'object').map(String))];
  const kept = items.filter((item) => wanted.includes(item));
  const omitted = items.filter((item) => !wanted.includes(item)).map(shortDigestOf);
  return JSON.stringify([...kept, { '@omitted': omitted.join(''), sha256: digestOf(JSON.stringify(list)) }]);
}

export function isPartialList(claim: string): boolean {
  return OMISSION.test(claim);
}

/** False only if `item` is certainly not among the items that were left out. */
export function mayOmit(claim: string, item: string): boolean {
  const digests = OMISSION.exec(claim)?.[1];
  if (digests === undefined) return false;
  const wanted = shortDigestOf(item);
  for (let at = 0; at < digests.length; at += DIGEST_LENGTH) if (digests.startsWith(wanted, at)) return true;
  return false;
}

/** Returns a digest that is the same for a list and for every partial record of it. */
export function wholeListDigest(claim: string): string {
  return OMISSION.exec(claim)?.[2] ?? digestOf(claim);
}
