import { expect, it } from 'vitest';
import { rollbackTarget } from './rollback-target.ts';

function targetOf(previous) {
  const version = { name: 'app/data', state: 'active', provenance: 'created', decryptOnly: false };
  const versions = [
    { ...version, version: 1, ...previous },
    { ...version, version: 2 },
  ];
  return rollbackTarget(versions[1], { catalog: { versions: () => versions } }).version;
}

it.each(['created', 'replicated', 'adopted'])(
  'refuses a %s version that a restore limited to decryption',
  (provenance) => {
    expect(targetOf({ provenance })).toBe(1);
    expect(() => targetOf({ provenance, decryptOnly: true })).toThrow(/only decrypts.*keys rotate app\/data/);
  },
);

it.each(['bound', 'imported'])('returns to a %s version, which never encrypted here', (provenance) => {
  expect(targetOf({ provenance, decryptOnly: true })).toBe(1);
});
