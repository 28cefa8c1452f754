/** Compares a name as it was typed with the known ones: as a short name, the start of a digest, or a misspelling. */

import { ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import { OPERATIONS } from '../../../policy/operations.ts';
import { ADMINISTRATOR_METHODS, ROLE_METHODS } from '../../../policy/schema/vocabulary.ts';
import { checkDimensionValue } from '../../audit/query/values.ts';
import { nearestNames } from '../../common/text/nearest-names.ts';
import { REASONS } from '../../proto/reasons.ts';
import type { NameKind } from './known-names.ts';

interface Name {
  readonly kind: NameKind;
  readonly name: string;
}

const DIGESTS: readonly NameKind[] = ['policy', 'credential', 'credentialKey', 'evidence', 'ca'];
/** Pages shorten a digest with an ellipsis, which is copied with it. */
const DIGEST_START = /^(?:sha256:)?([0-9a-f]{6,64})(?:…|\.\.\.)?$/i;
const PART_OF_ID = /^[\w.:@/-]+$/;
const VOCABULARY: Partial<Record<NameKind, readonly string[]>> = {
  operation: [...OPERATIONS, ...ROLE_METHODS, ...ADMINISTRATOR_METHODS],
  reason: REASONS,
  algorithm: ALGORITHMS,
};

/** Returns the names that Lastmile itself defines, which are known even if no entry has them. */
export function vocabularyOf(kind: NameKind): readonly string[] {
  return VOCABULARY[kind] ?? [];
}

/** True for a part of a SPIFFE ID or the start of a digest, which no entry can have as it is. */
export function isShortened({ kind, name }: Name): boolean {
  if (kind !== 'workload' && !DIGESTS.includes(kind)) return false;
  if (checkDimensionValue(kind, name) === undefined) return false;
  return (kind === 'workload' ? PART_OF_ID : DIGEST_START).test(name);
}

/** Returns the known names that contain the name as whole segments, or for an ID or digest, that start with it. */
export function candidatesAmong(known: readonly string[], { kind, name }: Name): string[] {
  if (kind === 'approval') return known.filter((one) => one.startsWith(name));
  if (!DIGESTS.includes(kind)) return known.filter((one) => pathOf(one).includes(pathOf(name))).sort();
  const start = DIGEST_START.exec(name)?.[1]?.toLowerCase() ?? name;
  return known.filter((one) => one.replace(/^sha256:/, '').startsWith(start));
}

/** Returns the known names that are spelled alike, nearest first. A short name is compared with each segment. */
export function alikeNames(known: readonly string[], asked: Name): string[] {
  const { kind, name } = asked;
  const whole = nearestNames(name, known);
  if (kind !== 'workload' || !isShortened(asked)) return whole;
  const [segment] = nearestNames(name, known.flatMap(ownSegments), 1);
  return [...whole, ...known.filter((one) => segment !== undefined && ownSegments(one).includes(segment))];
}

function pathOf(name: string): string {
  return `/${name.toLowerCase().split('/').filter(Boolean).join('/')}/`;
}

/** Omits the scheme and the trust domain, which every ID has. */
function ownSegments(id: string): string[] {
  return id.replace(/^spiffe:\/\/[^/]*\//, '').split('/');
}
