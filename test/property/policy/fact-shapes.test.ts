import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  SUBJECT_ATTRIBUTES as BUILT_ATTRIBUTES,
  KEY_USAGES as BUILT_USAGES,
} from '../../../broker/keyuse/certificates/issuance/certificate-profile.ts';
import { certificateRequest } from '../../../broker/keyuse/certificates/issuance/sign-certificate.ts';
import { dsseRequest } from '../../../broker/keyuse/typed/sign-dsse.ts';
import { jwtRequest } from '../../../broker/keyuse/typed/sign-jwt.ts';
import { sshCertificateRequest } from '../../../broker/keyuse/typed/sign-ssh-certificate.ts';
import { type Shape, typedShapes } from '../../../policy/condition/fact-shapes.ts';
import type { Facts } from '../../../policy/decision.ts';
import type { FactsType } from '../../../policy/operations.ts';
import { KEY_USAGES, SUBJECT_ATTRIBUTES } from '../../../policy/schema/vocabulary.ts';
import {
  byCsr,
  CertificateFixture,
  input,
  NOW,
  ROOT,
  SELF,
} from '../../fakes/certificates/certificate-fixture.ts';
import { SSH_REQUEST } from '../../fakes/certificates/ssh-request.ts';

/** The type checker's fact shapes must match the names and types of the facts that the broker builds. */

let fixture: CertificateFixture;
beforeAll(async () => {
  fixture = await CertificateFixture.make();
});
afterAll(() => fixture.close());

const named = { key: 'k', version: 0, algorithm: '' };
const statement = (digest: object): Uint8Array =>
  Buffer.from(
    JSON.stringify({
      _type: 'https://in-toto.io/Statement/v1',
      subject: [{ name: 'app', digest }, { digest }],
      predicateType: 'https://slsa.dev/provenance/v1',
    }),
  );

/** Returns the facts of requests that together set every field. */
function made(): Readonly<Record<FactsType, readonly Facts[]>> {
  const claims = Buffer.from(JSON.stringify({ iss: 'i', sub: 's', aud: 'a', custom: { deep: [1, null] } }));
  const names = 'DNS:a.svc.example.org,IP:10.0.0.1,email:a@example.org,URI:urn:example:one';
  const every = fixture.web({
    subject: { C: 'DE', ST: 'a', L: 'b', O: 'c', OU: 'd', CN: '*', serialNumber: '1' },
  });
  return {
    jwt: [
      jwtRequest({ ...named, claims, lifetimeSeconds: 60, type: '', notBefore: 'now' }, NOW).facts,
      jwtRequest({ ...named, claims: Buffer.from('{}'), lifetimeSeconds: 60, type: 'at+jwt' }, NOW).facts,
    ],
    x509: [
      certificateRequest(input(every, byCsr(fixture.csr('/CN=x', names))), every, NOW).facts,
      certificateRequest(input(ROOT, SELF), ROOT, NOW).facts,
    ],
    ssh: [
      sshCertificateRequest({ ...named, ...SSH_REQUEST, extensions: ['permit-pty'] }, 'spiffe://a/b', NOW)
        .facts,
    ],
    dsse: [
      dsseRequest({ ...named, payloadType: 'text/plain', payload: Buffer.from('a') }).facts,
      dsseRequest({
        ...named,
        payloadType: 'application/vnd.in-toto+json',
        payload: statement({ sha256: 'a'.repeat(64), unknown: 'b' }),
      }).facts,
    ],
  };
}

/** Lists the paths at which `value` does not match `shape`. */
function differences(value: unknown, shape: Shape, path: string): string[] {
  const wrong = (is: boolean): string[] => (is ? [] : [`${path} is no ${shape.kind}`]);
  switch (shape.kind) {
    case 'text':
      return wrong(typeof value === 'string' && shape.words?.includes(value) !== false);
    case 'whole':
    case 'duration':
      // Conditions see a lifetime as a duration in seconds.
      return wrong(typeof value === 'bigint');
    case 'bool':
      return wrong(typeof value === 'boolean');
    case 'timestamp':
      return wrong(value instanceof Date);
    case 'list':
      return Array.isArray(value)
        ? value.flatMap((one: unknown, i) => differences(one, shape.of, `${path}[${i}]`))
        : wrong(false);
    case 'record': {
      if (typeof value !== 'object' || value === null || Array.isArray(value)) return wrong(false);
      return Object.entries(value).flatMap(([name, member]: [string, unknown]) => {
        const field = Object.hasOwn(shape.fields, name) ? shape.fields[name] : shape.rest;
        return field === undefined
          ? [`${path}.${name} is not known`]
          : differences(member, field, `${path}.${name}`);
      });
    }
    default:
      return shape.kind === 'unknown' ? [] : wrong(false);
  }
}

const names = (shape: Shape, path: string): string[] =>
  shape.kind === 'record'
    ? Object.entries(shape.fields).flatMap(([name, field]) => [
        `${path}.${name}`,
        ...names(field, `${path}.${name}`),
      ])
    : shape.kind === 'list'
      ? names(shape.of, `${path}[0]`)
      : [];
const isThere = (value: unknown, path: string): boolean => {
  const found = path
    .split('.')
    .slice(1)
    .reduce<unknown>((at, part) => {
      const [name = '', index] = part.split('[');
      const member = (at as Readonly<Record<string, unknown>> | undefined)?.[name];
      return index === undefined ? member : (member as readonly unknown[] | undefined)?.[0];
    }, value);
  return found !== undefined;
};

describe.each(['jwt', 'x509', 'dsse', 'ssh'] as const)(
  'the request.%s fields that policy conditions can read',
  (type) => {
    const shape = typedShapes(['web', 'root'])[type];
    it('the request fields that policy conditions can read have the types that the CEL type checker declares', () => {
      for (const facts of made()[type]) expect(differences(facts, shape, type)).toEqual([]);
    });

    it('sample requests contain every field that the condition type checker declares, and none that it declares absent', () => {
      const all = made()[type];
      for (const name of names(shape, type))
        expect(
          all.some((facts) => isThere(facts, name)),
          name,
        ).toBe(true);
      for (const name of Object.keys(shape.absent ?? {}))
        for (const facts of all) expect(Object.hasOwn(facts, name), name).toBe(false);
    });
  },
);

it('policy and certificate builder use the same key usages and subject attributes', () => {
  expect(KEY_USAGES).toEqual(Object.keys(BUILT_USAGES));
  expect(SUBJECT_ATTRIBUTES).toEqual(Object.keys(BUILT_ATTRIBUTES));
});
