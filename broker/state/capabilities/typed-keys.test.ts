import { expect, it, onTestFinished } from 'vitest';
import { loadPolicy } from '../../../policy/load/load.ts';
import { TYPED_KEYS } from '../records/namespaces.ts';
import { RecordStore } from '../records/record-store.ts';
import { StateStore } from '../sqlite/database.ts';
import { reopenedKeys } from './typed-keys.ts';

const SIGNS = { id: 'signs', workloads: ['spiffe://example.org/w'], keys: ['team/*'], operations: ['sign'] };
const OWN = { ...SIGNS, keys: ['team/ca'] };

it.each<[string, object[], string[]]>([
  ['a `sign` rule', [SIGNS], [expect.stringContaining('the rule signs sign raw bytes with team/ca')]],
  ['no `sign` rule', [{ ...SIGNS, operations: ['verify'] }], []],
  ['a typed rule', [SIGNS, { ...OWN, id: 'mints', operations: ['sign-jwt'] }], []],
  ['a deny rule', [SIGNS, { ...OWN, id: 'typed-only.team.ca', effect: 'deny' }], []],
])('finds what a rollback opens under %s', async (_, rules, expected) => {
  const store = new StateStore(':memory:');
  onTestFinished(() => store.close());
  for (const key of ['team/ca', 'team/raw']) await new RecordStore(store).insert(TYPED_KEYS, { key });
  const versions = ['team/ca', 'team/raw', 'team/code'].map((name) => ({
    name,
    rawSigning: name === 'team/raw',
  }));
  const activePolicy = async () => loadPolicy(Buffer.from(JSON.stringify({ version: 1, rules })), {});
  expect(await reopenedKeys({ store, catalog: { all: () => versions }, activePolicy })).toEqual(expected);
});
