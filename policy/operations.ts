/** The table of key operations. Policy, key checks, rotation, recovery and impact reports derive their lists from it. */

import { ALGORITHMS, type KeyPurpose, purposeOf } from '../hsm-adapters/algorithms.ts';

export const CONTENTS = ['message', 'digest', 'ciphertext', 'plaintext', 'typed', 'payload', 'none'] as const;
export type Content = (typeof CONTENTS)[number];

/** The name under which conditions see the facts of a typed operation, as in `request.jwt`. */
export type FactsType = 'jwt' | 'x509' | 'dsse' | 'ssh';

interface OperationTraits {
  /** The purpose that the key must have. Absent if the operation uses no key. */
  readonly purpose?: KeyPurpose;
  /** The inputs that it accepts. The first is the default. */
  readonly contents: readonly [Content, ...Content[]];
  /** The output that the caller receives. A `verdict` is only valid or invalid. */
  readonly result:
    | 'signature'
    | 'mac'
    | 'verdict'
    | 'ciphertext'
    | 'plaintext'
    | 'data-key'
    | 'random'
    | 'claim';
  /** Set for typed signing, where the broker builds the signed bytes and rules inspect their fields. */
  readonly facts?: FactsType;
  /** Set if the result is a credential, which others accept until it expires. */
  readonly issues?: 'certificate' | 'token';
}

const TABLE = {
  sign: { purpose: 'sign', contents: ['message', 'digest'], result: 'signature' },
  verify: { purpose: 'sign', contents: ['message', 'digest'], result: 'verdict' },
  'sign-jwt': {
    purpose: 'sign',
    contents: ['typed', 'payload'],
    result: 'signature',
    facts: 'jwt',
    issues: 'token',
  },
  'sign-certificate': {
    purpose: 'sign',
    contents: ['typed'],
    result: 'signature',
    facts: 'x509',
    issues: 'certificate',
  },
  'sign-dsse': { purpose: 'sign', contents: ['typed'], result: 'signature', facts: 'dsse' },
  encrypt: { purpose: 'encrypt', contents: ['plaintext'], result: 'ciphertext' },
  decrypt: { purpose: 'encrypt', contents: ['ciphertext'], result: 'plaintext' },
  're-encrypt': { purpose: 'encrypt', contents: ['ciphertext'], result: 'ciphertext' },
  mac: { purpose: 'mac', contents: ['message'], result: 'mac' },
  'verify-mac': { purpose: 'mac', contents: ['message'], result: 'verdict' },
  'generate-data-key': { purpose: 'encrypt', contents: ['none'], result: 'data-key' },
  random: { contents: ['none'], result: 'random' },
  'sign-ssh-certificate': {
    purpose: 'sign',
    contents: ['typed'],
    result: 'signature',
    facts: 'ssh',
    issues: 'certificate',
  },
  'decrypt-raw': { purpose: 'encrypt', contents: ['ciphertext'], result: 'plaintext' },
  'claim-key': { purpose: 'sign', contents: ['none'], result: 'claim' },
} as const satisfies Record<string, OperationTraits>;

export type Operation = keyof typeof TABLE;
export type TypedOperation = {
  [O in Operation]: (typeof TABLE)[O] extends { facts: FactsType } ? O : never;
}[Operation];

/** In table order, which is the order in which rule hashes list them: append only. */
export const OPERATIONS = Object.keys(TABLE) as readonly Operation[];

function column<T>(of: (traits: OperationTraits) => T): Readonly<Record<Operation, T>> {
  return Object.fromEntries(OPERATIONS.map((name) => [name, of(TABLE[name])])) as Record<Operation, T>;
}

export const PURPOSE_OF = column(({ purpose }) => purpose);
export const FACTS_TYPE = column(({ facts }) => facts);
/** The key under which a rule constrains a typed operation's content. */
export const CONSTRAINT_KEY = column(({ facts }) => (facts === 'x509' ? 'certificate' : facts));
export const OPERATION_CONTENTS = column(({ contents }) => contents);
/** The algorithms that apply to each operation. Empty if it uses no key. */
export const OPERATION_ALGORITHMS = column(({ purpose }) =>
  ALGORITHMS.filter((one) => purposeOf(one) === purpose),
);
export const TYPED_OPERATIONS = OPERATIONS.filter(
  (name) => FACTS_TYPE[name] !== undefined,
) as readonly TypedOperation[];

/** The audited operations that end a key's raw signing. A CRL needs no rule, but only a CA's key signs one. */
export const ENDING_RAW_SIGNING: readonly string[] = [...TYPED_OPERATIONS, 'sign-crl'];

/** The operations with one of these results. A set of strings, because audit entries may name operations of a later version. */
export function operationsReturning(...results: readonly OperationTraits['result'][]): ReadonlySet<string> {
  return new Set(OPERATIONS.filter((name) => results.includes(TABLE[name].result)));
}

export function operationsIssuing(
  ...credentials: readonly OperationTraits['issues'][]
): readonly Operation[] {
  return OPERATIONS.filter((name) => credentials.includes((TABLE[name] as OperationTraits).issues));
}

/** In a deny rule's `operations`, stands for every operation that uses a key, including those of later releases. */
export const ALL_OPERATIONS = 'all';

/** Returns the rule with `all` replaced by this release's operations. */
export function withOperationsExpanded<
  Rule extends { readonly operations: readonly (Operation | typeof ALL_OPERATIONS)[] },
>(rule: Rule): Omit<Rule, 'operations'> & { operations: Operation[] } {
  const operations = rule.operations.flatMap((name) => (name === ALL_OPERATIONS ? KEY_OPERATIONS : name));
  return { ...rule, operations };
}

const KEY_OPERATIONS = OPERATIONS.filter((name) => PURPOSE_OF[name] !== undefined);

export const ENCRYPTING = operationsReturning('ciphertext', 'data-key');

/** A rule that denies `decrypt` also denies `decrypt-raw`. The loaded rule does not list it, so that its hash is stable. */
export function coveredOperations(rule: {
  readonly effect: 'allow' | 'deny';
  readonly operations: readonly Operation[];
}): readonly Operation[] {
  const { effect, operations } = rule;
  const isImplied =
    effect === 'deny' && operations.includes('decrypt') && !operations.includes('decrypt-raw');
  return isImplied ? [...operations, 'decrypt-raw'] : operations;
}
