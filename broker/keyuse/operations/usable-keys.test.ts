// @module-tag heavy

import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  isSettled,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { keyUseHandlers } from '../../api/workload/key-use-service.ts';

let fixture: KeyUseFixture;
beforeEach(async () => {
  fixture = new KeyUseFixture();
  await fixture.create('app/k', 'ES256');
});
afterEach(() => fixture.close());

async function add(prefix: string, count: number): Promise<void> {
  const model = fixture.catalog.find('app/k', 1)!;
  for (let i = 0; i < count; i++) {
    const name = `${prefix}/${i}`;
    await fixture.catalog.add({
      ...model,
      name,
      id: `${name}#1`,
      objects: [{ ...model.objects[0]!, ckaId: name }],
    });
  }
}
const allowing = (pattern: string) =>
  policyOf(
    `{version: 1, rules: [{id: x, workloads: ["${API}"], keys: ["${pattern}"], operations: [verify]}]}`,
  );
const list = async (keys: string[] = []) =>
  (await fixture.keyUse.lookup.usableKeys(callerOf(), callFor(), keys)).map(({ version }) => version.name);
const watch = (keys: string[] = [], cursor = '', call = callFor(3_600_000)) =>
  fixture.keyUse.watch.news(callerOf(), call, { cursor, keys, passive: true });

it.each([list, watch])(
  'evaluates only the named keys, or those that the caller’s rules match (%#)',
  async (read) => {
    await add('other', 5);
    await add('app', 1);
    const evaluate = vi.spyOn(fixture.policy, 'usableOperations');
    const evaluated = () => [...new Set(evaluate.mock.calls.map(([, key]) => key))];
    await read(['app/k']);
    expect(evaluated()).toEqual(['app/k']);
    await read();
    expect(evaluated()).toEqual(['app/k', 'app/0']);
  },
);

it('lists named keys once, omits forbidden, missing and malformed ones, and takes at most 100 names', async () => {
  await fixture.create('app/closed', 'ES256');
  const lookUp = vi.spyOn(fixture.catalog, 'versions');
  expect(await list(['app/k', 'app/k', 'app/closed', 'app/none', '../k', ''])).toEqual(['app/k']);
  expect(lookUp).not.toHaveBeenCalledWith('app/closed');
  expect(await failureOf(list(Array(101).fill('app/k')))).toMatchObject({ reason: 'REQUEST_INVALID' });
});

it.each(['a/b/0', 'a/b/0/**', 'a/*/0', 'a/**', '*/b/*', '**/0'])(
  'reports a new key that matches %s',
  async (pattern) => {
    fixture.policy = allowing(pattern);
    const { cursor } = await watch();
    const waiting = Promise.all([watch([], cursor), watch(['a/b/0'], cursor)]);
    expect(await isSettled(waiting)).toBe(false);
    await add('a/b', 1);
    for (const { keys } of await waiting) expect(keys).toMatchObject([{ name: 'a/b/0' }]);
    await fixture.catalog.reload();
    expect(await list()).toEqual(['a/b/0']);
  },
);

it('does no work for a watcher when another team creates a key', async () => {
  const call = callFor(3_600_000);
  const waiting = watch([], (await watch()).cursor, call);
  expect(await isSettled(waiting)).toBe(false);
  const scans = [vi.spyOn(fixture.policy, 'usableOperations'), vi.spyOn(fixture.catalog, 'names')];
  await fixture.create('other/k', 'ES256');
  expect(await isSettled(waiting)).toBe(false);
  for (const scan of scans) expect(scan).not.toHaveBeenCalled();
  call.cancel();
  await waiting;
});

it.each([list, watch])(
  'yields during a long listing, and refuses a caller that is frozen meanwhile (%#)',
  async (read) => {
    await add('app', 200);
    const failure = failureOf(read());
    await new Promise(setImmediate);
    await fixture.freezes.put({
      kind: 'workload',
      subject: API,
      reason: 'stolen',
      by: 'alice',
      since: 'now',
    });
    expect(await failure).toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
  },
);

it('applies a policy that arrives during a long listing', async () => {
  await add('app', 100);
  const both = Promise.all([list(), watch()]);
  fixture.policy = allowing('app/k');
  expect(await both).toMatchObject([['app/k'], { keys: [{ name: 'app/k' }] }]);
});

it('fits over 8,500 ES256 keys in one watch, and counts those that a response cannot hold', async () => {
  const versions = fixture.catalog.versions('app/k');
  fixture.catalog.versions = () => versions;
  fixture.catalog.namesWithin = () => Array.from({ length: 10_000 }, (_, i) => `app/a-team/a-service/${i}`);
  const { keys, leftOff } = await watch();
  expect(keys.length).toBeGreaterThan(8_500);
  expect(leftOff).toBeGreaterThan(0);
  expect(keys.length + leftOff).toBe(10_000);
  const response = await keyUseHandlers(fixture.keyUse, {} as never).WatchKeys(
    callerOf(),
    callFor(),
    Buffer.alloc(0),
  );
  expect(response.length).toBeLessThan(4_000_000);
});
