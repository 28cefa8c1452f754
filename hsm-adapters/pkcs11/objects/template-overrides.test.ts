import { expect, it } from 'vitest';
import { CKA } from '../../../broker/base/pkcs11-attributes.ts';
import { findProfile } from '../../profiles/profiles.ts';
import { changeProblem } from '../../profiles/template-changes.ts';
import { kekTemplate, transportTemplates } from './templates.ts';

const omitting = (name: string) =>
  findProfile('generic', { templates: [{ attribute: `CKA_${name}`, value: 'omit' }] });

it.each(['SENSITIVE', 'EXTRACTABLE', 'TOKEN', 'VALUE_LEN'])(
  'an override cannot remove CKA_%s from a key encryption key',
  (name) => {
    expect(kekTemplate('wrapping', omitting(name)).map(({ type }) => type)).toContain(CKA[name]);
  },
);

it('an override cannot remove the size of a transport key', () => {
  expect(transportTemplates(3072, omitting('MODULUS_BITS')).publicKey).toContainEqual({
    type: CKA.MODULUS_BITS,
    value: 3072,
  });
});

it.each([
  ...['MODIFIABLE', 'COPYABLE', 'WRAP', 'DERIVE', 'DECRYPT', 'SIGN'].map((name) => ({
    attribute: `CKA_${name}`,
    value: true,
  })),
  { attribute: 'CKA_TOKEN', value: false, object: 'public' },
])('rejects the override %j as weakening', (change) => {
  expect(changeProblem(change)).toContain('would weaken the key');
});

it.each(['CKA_LOCAL', 'CKA_NEVER_EXTRACTABLE', 'CKA_ALWAYS_SENSITIVE'])(
  'an override cannot claim %s for a key',
  (attribute) => {
    expect(changeProblem({ attribute, value: true })).toContain('cannot be set');
  },
);
