/**
 * What conditions compute with, by name and type: of the request, of what is to be signed, of who asks. Only the claims of
 * a JWT have names that nobody knows beforehand. The checker (`fact-check.ts`) and rehearsals (`rehearsed-facts.ts`) read
 * it; that the broker makes exactly these is held by `test/property/policy/fact-shapes.test.ts`.
 */

import { ALGORITHMS } from '../../hsm-adapters/algorithms.ts';
import type { EvidenceSource } from '../names/identity-facts.ts';
import {
  CONTENTS,
  FACTS_TYPE,
  type FactsType,
  OPERATION_ALGORITHMS,
  OPERATION_CONTENTS,
  OPERATIONS,
  type Operation,
  TYPED_OPERATIONS,
} from '../operations.ts';
import { EVIDENCE_KINDS, KEY_USAGES, SUBJECT_ATTRIBUTES } from '../schema/vocabulary.ts';

/** The type of a value, as far as it is known before there is one. */
export type Shape =
  /** `words`: it is one of these; undefined: any text. `possible`: of those, what it can be for the operations in question. */
  | {
      readonly kind: 'text';
      readonly words?: readonly string[] | undefined;
      readonly possible?: readonly string[] | undefined;
      /** It stands in the expression. */
      readonly isLiteral?: boolean | undefined;
      /** It is an IP address, in the form of `peer-address.ts`, or empty. */
      readonly isAddress?: boolean | undefined;
    }
  | { readonly kind: 'list'; readonly of: Shape }
  /** `items`: those of a list that stands there. */
  | { readonly kind: 'literal-list'; readonly items: readonly Shape[] }
  | RecordShape
  | { readonly kind: 'whole' | 'number' | 'bool' | 'duration' | 'timestamp' | 'bytes' | 'null' }
  | { readonly kind: 'unknown' };

export interface RecordShape {
  readonly kind: 'record';
  readonly fields: { readonly [name: string]: Shape };
  /** Of names that are not among the fields; undefined: there are none. */
  readonly rest?: Shape | undefined;
  /** Names that could be expected and are not there, with the reason in words. */
  readonly absent?: { readonly [name: string]: string } | undefined;
  /** It stands in the expression, and has these names and no others. */
  readonly isLiteral?: boolean | undefined;
}

export const UNKNOWN: Shape = { kind: 'unknown' };
export const WHOLE: Shape = { kind: 'whole' };
export const BOOL: Shape = { kind: 'bool' };
export const DURATION: Shape = { kind: 'duration' };
export const TIMESTAMP: Shape = { kind: 'timestamp' };
export const TEXT: Shape = { kind: 'text' };
const TEXTS: Shape = { kind: 'list', of: TEXT };

const words = (all: readonly string[]): Shape => ({ kind: 'text', words: all });
const record = (
  fields: RecordShape['fields'],
  more: Omit<RecordShape, 'kind' | 'fields'> = {},
): RecordShape => ({
  kind: 'record',
  fields,
  ...more,
});

export type TypedFactsShapes = Readonly<Record<FactsType, RecordShape>>;

/** @param profiles ids of the certificate profiles of the policy; undefined: any */
export function typedShapes(profiles?: readonly string[]): TypedFactsShapes {
  return {
    jwt: record(
      {
        iss: TEXT,
        sub: TEXT,
        aud: TEXTS,
        iat: WHOLE,
        exp: WHOLE,
        nbf: WHOLE,
        lifetime: DURATION,
        header: record(
          { typ: TEXT },
          {
            absent: {
              alg: 'follows from the key: look at `request.algorithm`',
              kid: 'follows from the key that signs',
            },
          },
        ),
      },
      { rest: UNKNOWN, absent: { jti: 'is drawn when the rules have decided' } },
    ),
    x509: record(
      {
        profile: profiles === undefined ? TEXT : words(profiles),
        subject: record(Object.fromEntries(SUBJECT_ATTRIBUTES.map((name) => [name, TEXT]))),
        dns: TEXTS,
        uri: TEXTS,
        email: TEXTS,
        ip: TEXTS,
        notBefore: TIMESTAMP,
        notAfter: TIMESTAMP,
        lifetime: DURATION,
        keyUsage: { kind: 'list', of: words(KEY_USAGES) },
        extKeyUsage: TEXTS,
        ca: BOOL,
        pathLength: WHOLE,
        possession: words(['csr', 'none', 'self']),
        publicKey: record({
          type: words(['RSA', 'P-256', 'P-384', 'P-521', 'Ed25519']),
          bits: WHOLE,
          sha256: TEXT,
        }),
      },
      {
        absent: {
          issuer: 'follows from the profile: look at `request.x509.profile`',
          serial: 'is drawn when the rules have decided',
        },
      },
    ),
    dsse: record({
      payloadType: TEXT,
      bytes: WHOLE,
      sha256: TEXT,
      statementType: TEXT,
      predicateType: TEXT,
      subjects: { kind: 'list', of: record({ name: TEXT, digest: record({}, { rest: TEXT }) }) },
      subject: TEXT,
    }),
  };
}

/** Of the rule that an expression stands in. */
export interface FactContext {
  /** Ids of the certificate profiles that there are. */
  readonly profiles: readonly string[];
  readonly operations: readonly Operation[];
  /** Undefined: any issuer, and any claim. */
  readonly sources?: readonly EvidenceSource[] | undefined;
}

/** Claims by the name of their issuer. */
function claimsShape(sources: readonly EvidenceSource[] | undefined): Shape {
  if (sources === undefined) return record({}, { rest: record({}, { rest: TEXT }) });
  const issuers = [...Map.groupBy(sources, ({ issuer }) => issuer)].map(([issuer, same]) => [
    issuer,
    record(Object.fromEntries(same.flatMap(({ claims }) => claims.map((name) => [name, TEXT])))),
  ]);
  return record(Object.fromEntries(issuers));
}

/** The variables of an expression. */
export function variableShapes({
  profiles,
  operations,
  sources,
}: FactContext): Readonly<Record<string, Shape>> {
  const isRandom = operations.every((operation) => operation === 'random');
  const typed = Object.entries(typedShapes(profiles)).map(([type, shape]) => {
    const operation = TYPED_OPERATIONS.find((one) => FACTS_TYPE[one] === type);
    const isThere = operation !== undefined && operations.includes(operation);
    return {
      type,
      shape,
      isThere,
      why: `is only there for \`${operation}\`, which is none of the operations`,
    };
  });
  const named = { id: TEXT, trustDomain: TEXT, path: TEXTS };
  const usesNoKey = 'is empty, because `random` uses no key';
  return {
    request: record(
      {
        operation: { kind: 'text', words: OPERATIONS, possible: operations },
        // Of a request that names none, it is empty.
        algorithm: {
          kind: 'text',
          words: [...ALGORITHMS, ''],
          possible: ['', ...operations.flatMap((operation) => OPERATION_ALGORITHMS[operation])],
        },
        bytes: WHOLE,
        content: {
          kind: 'text',
          words: CONTENTS,
          possible: operations.flatMap((operation) => OPERATION_CONTENTS[operation]),
        },
        version: WHOLE,
        ...Object.fromEntries(typed.filter(({ isThere }) => isThere).map(({ type, shape }) => [type, shape])),
      },
      {
        absent: Object.fromEntries(
          typed.filter(({ isThere }) => !isThere).map(({ type, why }) => [type, why]),
        ),
      },
    ),
    workload: record(named),
    actor: record(named),
    subject: record({ ...named, claims: claimsShape(sources?.filter(({ isForSubjects }) => isForSubjects)) }),
    claims: claimsShape(sources),
    key: isRandom
      ? record({}, { absent: { name: usesNoKey, path: usesNoKey } })
      : record({ name: TEXT, path: TEXTS }),
    evidence: { kind: 'list', of: words(EVIDENCE_KINDS) },
    connection: record({ peerAddress: { kind: 'text', isAddress: true } }),
    now: TIMESTAMP,
  };
}
