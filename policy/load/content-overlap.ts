/** Decides whether two rules can allow the same content at the same time. */

import { matchesText } from '../names/text-pattern.ts';
import type { Operation } from '../operations.ts';
import type { TypedConstraints } from '../rule/typed-rule.ts';
import { DEFAULT_SSH_TYPE } from '../schema/defaults.ts';
import type { LoadedRule } from './load-rule.ts';

/** Undefined allows any value. */
type Globs = readonly string[] | undefined;

interface ContentList {
  readonly globs: Globs;
  /** The name under which a condition reads the value, if it is a single one. */
  readonly field?: string;
  /** The name under which a condition reads the values, if they are a list. It is never empty. */
  readonly listField?: string;
}

/** For each operation, the lists that all of its content must match. */
const REQUIRED: { readonly [name in Operation]?: (typed: TypedConstraints) => ContentList[] } = {
  'sign-jwt': ({ jwt }) => [
    { globs: jwt?.issuers, field: 'request.jwt.iss' },
    { globs: jwt?.subjects, field: 'request.jwt.sub' },
    { globs: jwt?.audiences, listField: 'request.jwt.aud' },
    { globs: jwt?.types, field: 'request.jwt.header.typ' },
  ],
  'sign-certificate': ({ certificate }) => [{ globs: certificate?.profiles, field: 'request.x509.profile' }],
  'sign-dsse': ({ dsse }) => [
    { globs: dsse?.payloadTypes, field: 'request.dsse.payloadType' },
    { globs: dsse?.predicateTypes, field: 'request.dsse.predicateType' },
    { globs: dsse?.subjects },
  ],
  'sign-ssh-certificate': ({ ssh }) => [
    { globs: ssh?.principals },
    { globs: ssh?.types ?? [DEFAULT_SSH_TYPE], field: 'request.ssh.type' },
    // A certificate has a critical option exactly if the rule lists it.
    ...['force-command', 'source-address', 'verify-required'].map((name) => {
      const listed = ssh?.criticalOptions?.filter((option) => option.split('=')[0] === name) ?? [];
      const values = listed.map((option) => (option === name ? `${name}=` : option));
      return { globs: values.length === 0 ? [''] : values };
    }),
  ],
};

/** False only if the rules' validity periods or content constraints exclude each other. */
export function contentOverlaps(a: LoadedRule, b: LoadedRule): boolean {
  if (endsBefore(a, b) || endsBefore(b, a)) return false;
  return a.operations.some(
    (operation) => b.operations.includes(operation) && constraintsOverlap(a, b, operation),
  );
}

/** False only if the rules' constraints on the content of this operation exclude each other. */
export function constraintsOverlap(a: LoadedRule, b: LoadedRule, operation: Operation): boolean {
  const theirs = contentLists(b, operation);
  return contentLists(a, operation).every(({ globs }, i) => listsOverlap(globs, theirs[i]?.globs));
}

/** Returns the same lists, in the same order, for every rule. */
export function contentLists({ dynamic }: LoadedRule, operation: Operation): ContentList[] {
  return REQUIRED[operation]?.(dynamic?.typed ?? {}) ?? [];
}

function endsBefore({ dynamic: a }: LoadedRule, { dynamic: b }: LoadedRule): boolean {
  return (a?.schedule.notAfter ?? Number.POSITIVE_INFINITY) <= (b?.schedule.notBefore ?? 0);
}

function listsOverlap(a: Globs, b: Globs): boolean {
  if (a === undefined || b === undefined) return true;
  return a.some((one) => b.some((other) => globsOverlap(one, other)));
}

function globsOverlap(a: string, b: string): boolean {
  if (!a.includes('*') || !b.includes('*')) return matchesText(a, b) || matchesText(b, a);
  // Each side's wildcards can absorb the other's inner parts, so only the ends can conflict.
  const prefixOf = (glob: string) => glob.slice(0, glob.indexOf('*'));
  const suffixOf = (glob: string) => glob.slice(glob.lastIndexOf('*') + 1);
  const startsAgree = a.startsWith(prefixOf(b)) || b.startsWith(prefixOf(a));
  if (!startsAgree) return false;
  return a.endsWith(suffixOf(b)) || b.endsWith(suffixOf(a));
}
