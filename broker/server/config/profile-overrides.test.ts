import { expect, it } from 'vitest';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import { describeOverrides } from '../../../hsm-adapters/profiles/token-profile.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/smallest-config.ts';
import { parseConfig } from './config.ts';

function tokens(...settings: readonly string[]) {
  const lines = settings.map(
    (more, i) => `  - { name: t${i}, module: /m.so, pin: { file: pin }, ${more} }\n`,
  );
  return parseConfig(Buffer.from(`${SMALLEST_CONFIG}tokens:\n${lines.join('')}`), { file: '/lastmile.yaml' })
    .tokens;
}
const overridden = (overrides: string) => tokens(`label: x, profile: luna, overrides: { ${overrides} }`)[0]!;

it('replaces the named fields of the profile and keeps the rest', () => {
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
])('suggests the nearest name for %s', (written, message) => {
  expect(() => overridden(written)).toThrow(message);
});

it.each(['custody', 'unfit', 'transport'] as const)('does not let %s be overridden', (field) => {
  expect(() => overridden(`${field}: hardware`)).toThrow(`\`${field}\` cannot be overridden`);
  const smuggled: object = { [field]: 'hardware' };
  expect(findProfile('softhsm2', smuggled)![field]).toEqual(findProfile('softhsm2')![field]);
});

it('requires an identity to be unique and to go with a label', () => {
  expect(tokens('label: x, identity: one', 'label: y, identity: two')[1]!.identity).toBe('two');
  for (const other of ['label: y, identity: one', 'serial: one'])
    expect(() => tokens('label: x, identity: one', other)).toThrow('token `t1` has this identity too');
  expect(() => tokens('serial: unknown, identity: one')).toThrow('select the token by `label`');
});
