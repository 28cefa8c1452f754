import { expect, test } from 'vitest';
import { NOON, policyWithApprovers, queryAtNoon, quorumOf } from '../../test/fakes/policy/combined-rules.ts';
import { base } from '../../test/fakes/policy/rule-lines.ts';

const LIMIT = 'limits: [{max: 1, per: 1h, by: workload}]';
const ENDING = 'not-after: "2026-06-01T12:30:00Z"';
const ACME = `when: 'request.encryption.customer == "acme"'`;
const read = (terms = '', id = 'read') => `{id: ${id}, ${base('decrypt-raw')}, ${terms}}`;
const write = (terms = '', id = 'write') => `{id: ${id}, ${base('re-encrypt')}, ${terms}}`;
const both = (terms = '') => `{id: both, ${base('decrypt-raw, re-encrypt')}, ${terms}}`;
const migrate = (...lines: string[]) =>
  policyWithApprovers(...lines).decide(
    queryAtNoon('re-encrypt', 'A256GCM', {
      content: 'ciphertext',
      isRawMigration: true,
      encryption: { customer: 'acme' },
    }),
  );

test('re-encrypting a raw ciphertext needs both decrypt-raw and re-encrypt', () => {
  expect(migrate(read(), write())).toEqual({ effect: 'allow', rule: 'read', policyHash: 'h' });
  expect(migrate(read())).toEqual({ effect: 'deny', rule: '', policyHash: 'h' });
  expect(migrate(write(LIMIT))).toMatchObject({
    effect: 'deny',
    missing: ['a raw ciphertext needs the operation decrypt-raw'],
  });
});

test.each(['decrypt', 'decrypt-raw', 're-encrypt'])(
  'a deny rule for %s denies the migration',
  (operation) => {
    const except = operation === 'decrypt-raw' ? 'except-operations: [re-encrypt],' : '';
    const deny = `{id: never, effect: deny, ${base(operation)}, ${except} when: 'request.operation == "${operation}"'}`;
    expect(migrate(both(), deny)).toMatchObject({ effect: 'deny', rule: 'never' });
  },
);

test("the new ciphertext's context authorises the write, but not the read", () => {
  expect(migrate(read(), write(ACME)).effect).toBe('allow');
  expect(migrate(both(ACME))).toMatchObject({
    effect: 'deny',
    missing: [expect.stringContaining('decrypt-raw')],
  });
});

test("the new ciphertext's context does not lift a deny rule for decrypt", () => {
  const deny = `{id: others, effect: deny, ${base('decrypt')}, when: 'request.encryption.customer != "acme"'}`;
  expect(migrate(both(), deny)).toMatchObject({ effect: 'deny', rule: 'others' });
});

test.each([
  ['read', [read(ENDING), write(LIMIT)]],
  ['write', [read(LIMIT), write(ENDING)]],
])('a waiting migration is no longer allowed once the %s rule expires', (_, lines) => {
  const [{ isOpenAt }] = migrate(...lines).alternatives;
  expect(isOpenAt(NOON, 0)).toBe(true);
  expect(isOpenAt(NOON + 3_600_000, 0)).toBe(false);
});

test.each([
  [LIMIT, { limits: [{ max: 1 }] }],
  [quorumOf(2), { quorum: { approvals: 2 } }],
])('the migration is charged to whichever rule has `%s`', (terms, charge) => {
  const chargedTo = (rule: string) => ({ effect: 'allow', rule, alternatives: [{ rule, ...charge }] });
  expect(migrate(read(terms), write())).toMatchObject(chargedTo('read'));
  expect(migrate(read(), write(terms))).toMatchObject(chargedTo('write'));
  expect(migrate(both(terms))).toMatchObject(chargedTo('both'));
});

test.each([
  [LIMIT, LIMIT],
  [LIMIT, quorumOf(2)],
  [quorumOf(2), LIMIT],
])('denies if one rule has `%s` and the other `%s`, because only one can be charged', (first, second) => {
  expect(migrate(read(first), write(second))).toMatchObject({
    effect: 'deny',
    rule: '',
    missing: [expect.stringContaining('rules read and write both have limits or a quorum')],
  });
});

test('reports the dry runs of both rules', () => {
  const dryRun = `${LIMIT}, mode: observe, until: "2026-06-02T00:00:00Z"`;
  expect(migrate(read(dryRun), write(dryRun)).observed).toMatchObject([{ rule: 'read' }, { rule: 'write' }]);
});
