import { expect, it } from 'vitest';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import { unverifiedAttributes } from '../../../hsm-adapters/profiles/template-changes.ts';
import { describeOverrides } from '../../../hsm-adapters/profiles/token-profile.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from './config.ts';

function tokens(...settings: readonly string[]) {
  const lines = settings.map(
    (more, i) => `  - { name: t${i}, module: /m.so, pin: { file: pin }, ${more} }\n`,
  );
  return parseConfig(Buffer.from(`${SMALLEST_CONFIG}tokens:\n${lines.join('')}`), { file: '/lastmile.yaml' })
    .tokens;
}
const overridden = (overrides: string) => tokens(`label: x, profile: luna, overrides: { ${overrides} }`)[0]!;

it("a token's `overrides` replace the named fields of its HSM vendor profile and keep the rest", () => {
  const token = overridden(
    'lacks: [], max_message_bytes: 2048, read_only_sessions: false, key_wrap: { value_len_on_unwrap: true }, refinements: { "0xce534351": SESSION_LOST }',
  );
  const luna = findProfile('luna')!;
  expect(findProfile(token.profile, token.overrides)).toEqual({
    ...luna,
    lacks: [],
    maxMessageBytes: 2048,
    sessions: { ...luna.sessions, readOnly: false },
    keyWrap: { ...luna.keyWrap, valueLenOnUnwrap: true },
    refinements: { ...luna.refinements, '0xce534351': 'SESSION_LOST' },
  });
  expect(describeOverrides({ settings: token })).toEqual([
    'lacks: []',
    'refinements: {"0xce534351":"SESSION_LOST"}',
    'max_message_bytes: 2048',
    'read_only_sessions: false',
    'key_wrap.value_len_on_unwrap: true',
  ]);
});

it.each([
  ['maxMessageBytes: 2048', /unknown field `maxMessageBytes`.*`max_message_bytes`/],
  ['key_wrap: { wrap: [] }', /unknown field `wrap`.*`wraps`/],
  ['omits: [CKA_COPYABEL]', /CKA_COPYABEL.*`CKA_COPYABLE`/],
  ['refinements: { CKR_DEVICE_EROR: SESSION_LOST }', /CKR_DEVICE_EROR.*`CKR_DEVICE_ERROR`/],
  ['refinements: { "0x00000030": SESSION_LOST }', /0x00000030.*`CKR_DEVICE_ERROR`/],
])('rejects the misspelt override %s and suggests the correct name', (written, message) => {
  expect(() => overridden(written)).toThrow(message);
});

it.each(['custody', 'unfit', 'transport'] as const)(
  "rejects an override of the HSM vendor profile's `%s` field",
  (field) => {
    expect(() => overridden(`${field}: hardware`)).toThrow(`\`${field}\` cannot be overridden`);
    const smuggled: object = { [field]: 'hardware' };
    expect(findProfile('softhsm2', smuggled)![field]).toEqual(findProfile('softhsm2')![field]);
  },
);

it("rejects a token's `identity` setting if it equals another token's identity or serial, or if the token has no `label`", () => {
  expect(tokens('label: x, identity: one', 'label: y, identity: two')[1]!.identity).toBe('two');
  for (const other of ['label: y, identity: one', 'serial: one'])
    expect(() => tokens('label: x, identity: one', other)).toThrow('token `t1` has this identity too');
  expect(() => tokens('serial: unknown, identity: one')).toThrow('select the token by `label`');
});

it.each([
  ['CKA_EXTRACTABLE, value: true', 'would weaken the key'],
  ['CKA_SENSITIVE, value: "hex:00"', 'would weaken the key'],
  ['CKA_PRIVATE, value: 0', 'would weaken the key'],
  ['CKA_UNWRAP, value: true, object: private', 'would weaken the key'],
  ['"0x00000162", value: true', 'write `CKA_EXTRACTABLE`'],
  ['CKA_VALUE, value: "hex:00"', 'cannot be set'],
  ['"0x40000211", value: "hex:00"', 'cannot be set'],
  ['CKA_MODULUS_BITS, value: 512', 'cannot be set'],
  ['CKA_VALUE_LEN, value: 16', 'cannot be set'],
  ['CKA_ID, value: omit', 'use `id_format`'],
  ['CKA_SIGNN, value: omit', 'unknown attribute CKA_SIGNN'],
  ['CKA_SUBJECT, value: "hex:0"', 'hex:0102'],
])('rejects the unsafe or invalid PKCS#11 key template override %s', (change, message) => {
  expect(() => overridden(`templates: [{ attribute: ${change} }]`)).toThrow(message);
});

it("appends PKCS#11 template overrides to the vendor profile's, and lists the attributes that the broker cannot verify", () => {
  const { overrides } = overridden(
    'templates: [{ attribute: "0x80000001", value: 1 }, { attribute: CKA_WRAP, value: omit }, { attribute: CKA_CLASS, value: omit }]',
  );
  const profile = findProfile('yubihsm', overrides)!;
  expect(profile.templates).toEqual([...findProfile('yubihsm')!.templates!, ...overrides!.templates!]);
  expect(unverifiedAttributes(profile, overrides)).toEqual(['0x80000001', 'CKA_WRAP']);
});
