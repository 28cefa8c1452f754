import { afterEach, beforeEach, expect, it } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../../test/fakes/network/fake-broker.ts';
import { History } from '../../../audit/history/history.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { fetchKeyUses } from './key-uses.ts';

let shell: CommandLine;
let calls: string[];
beforeEach(async () => {
  shell = await CommandLine.start();
  calls = [];
  shell.broker.answers.set('CompromiseKeyVersion', ({ key }) => {
    calls.push(`compromise ${key}`);
    return { active: 2 };
  });
  shell.broker.answers.set('CountUses', ({ key, before, since }) => {
    calls.push(`count ${key} ${since}`);
    if (key === 'app/hidden') throw refusal('POLICY_DENIED', 'no');
    const at = before === 7 ? '2026-01' : '2026-02';
    const total = { workload: 'api', operation: 'sign', released: 5, failed: 1, firstAt: at, lastAt: at };
    return { totals: [total], continueBefore: before === 7 ? 0 : 7, scoped: true };
  });
});
afterEach(() => shell.stop());
const compromise = (...args: readonly string[]) =>
  shell.run(['keys', 'compromise', ...args, '--reason', 'x']);

it('`keys compromise` disables all given versions before it counts their past uses, and sums all result pages', async () => {
  const since = '2026-01-01T00:00:00.000Z';
  const { code, out, err } = await compromise('app/hidden@1', 'app/a@1', '--since', since);
  expect(code).toBe(0);
  expect(calls.slice(0, 3)).toEqual([
    'compromise app/hidden',
    'compromise app/a',
    `count app/hidden ${since}`,
  ]);
  expect(out).toContain(
    `app/a@1: 12 uses since ${since}, in the part of the audit log that your role can read`,
  );
  expect(out).toMatch(
    /\napi +sign +10 +2 +2026-01 +2026-02\n.*audit query --key app\/a --key-version 1 [^`]*--since 2026\S+`/,
  );
  expect(err).toMatch(/^app\/hidden@1: succeeded, but .*POLICY_DENIED.*keys uses app\/hidden@1/);
  expect(JSON.parse((await compromise('app/hidden@1', 'app/a@1', '--json')).out)).toMatchObject([
    { active: 2, uses: { error: { reason: 'POLICY_DENIED' } } },
    { active: 2, uses: { totals: [{ released: 10 }] } },
  ]);
});

it('`keys uses` exits 5 (incomplete) and names the previous audit log if the queried period starts before a backup was restored', async () => {
  const start = { restoredAt: '2026-02-01T00:00:00.000Z', predecessor: 'example.org/old' };
  shell.broker.answers.set('CountUses', () => ({ start }));
  shell.answers('Query', {});
  expect(await shell.run(['keys', 'uses', 'app/a@1'])).toMatchObject({
    code: 5,
    err: expect.stringMatching(/example.org\/old.*keys uses app\/a@1 --also DIR/),
  });
  expect((await shell.run(['keys', 'uses', 'app/a@1', '--since', '2026-02-02T00:00:00Z'])).code).toBe(0);
  expect(await compromise('app/a@1')).toMatchObject({ code: 0, out: expect.stringContaining('INCOMPLETE') });
});

it('an invalid --since does not block `keys compromise`, but fails `keys uses`', async () => {
  expect(await compromise('app/a@1', '--since', 'monday')).toMatchObject({
    code: 0,
    err: expect.stringContaining('--since: Give a time'),
  });
  expect(calls).toEqual(['compromise app/a']);
  expect((await shell.run(['keys', 'uses', 'app/a@1', '--since', 'monday'])).code).toBe(2);
});

/** A role that may not query the log knows a broker only by its address. */
function brokerAt(address, otherOrigins) {
  const totals = [{ workload: 'w', operation: 'sign', released: 1, failed: 0 }];
  const deny = () => Promise.reject(new LastmileError('POLICY_DENIED', 'no', { performed: 'no' }));
  return {
    origin: address,
    unread: [],
    log: { page: deny },
    client: { admin: deny, audit: async () => ({ totals, otherOrigins, continueBefore: 0 }) },
  };
}

it.each([
  ['two different brokers', ['a'], 2, 0],
  ['the same broker', ['b'], 1, 1],
])('counts each key use once if two configured addresses lead to %s', async (_, others, released, length) => {
  const brokers = [brokerAt('first:1', ['b']), brokerAt('second:1', others)];
  const { totals, gaps } = await fetchKeyUses(new History(brokers), { key: 'k', version: 1 });
  expect(totals).toMatchObject([{ released }]);
  expect(gaps).toHaveLength(length);
});
