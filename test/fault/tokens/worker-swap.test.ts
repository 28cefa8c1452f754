import { appendFileSync, copyFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { AuditError } from '../../../broker/audit/entry/entry.ts';
import { PIPELINING } from '../../../broker/keys/tokens/token-ranking.ts';
import { SwappingToken } from '../../../broker/keys/tokens/workers/swapping-token.ts';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import { systemTimers, type Timers } from '../../../hsm-adapters/processes/child-process.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { ALWAYS, FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { FAKE_CONFIG, FakeLedger, FakeTimers } from '../../fakes/tokens/fake-token-worker.ts';
import { MODULE, makeDirectory, makeToken } from '../../integration/pkcs11/soft-token.ts';
import { becomes, KeyUseUnderLoad } from './harness.ts';

const LONG_MS = 600_000;
const soft = makeToken(makeDirectory(), 'demo');
const module = new FaultyCryptoki(MODULE);
const good: TokenConfig = {
  ...FAKE_CONFIG,
  module: `${soft.directory}/module.so`,
  profile: 'softhsm2',
  pin: { kind: 'file', path: soft.pinFile },
  directory: soft.directory,
  environment: { SOFTHSM2_CONF: 'softhsm2.conf', ...module.environment },
  hangLimitMs: 10_000,
};
const faulty = { ...good, module: module.module };
let timers: Timers = systemTimers;
let token: SwappingToken;
let all: KeyUseUnderLoad;

beforeAll(async () => {
  makeToken(soft.directory, 'other');
  copyFileSync(MODULE, good.module);
  const [ledger, log] = [new FakeLedger(), () => undefined];
  token = new SwappingToken(good, false, {
    start: (config, isDrained, loginCheck) =>
      createTokenAdapter({ config, isDrained, loginCheck, ledger, log, timers, pipelining: PIPELINING + 2 }),
    workerLoginBlocker: () => undefined,
    check: () => undefined,
    keys: () => all.keys,
    audit: { append: (draft) => all.log.append(draft) },
    log,
  });
  all = new KeyUseUnderLoad([token], []);
  await all.begin([
    ['app/sign', 'ES256'],
    ['app/box', 'A256GCM'],
    ['app/mac', 'HS256'],
  ]);
});
beforeEach(() => {
  module.heal();
  timers = systemTimers;
  all.log.entries.length = 0;
  all.log.rejection = () => undefined;
});
afterAll(async () => {
  await all.close();
  module.remove();
  rmSync(soft.directory, { recursive: true });
});

/** Runs `act` while eight loops sign on the only token, and checks that no request fails. */
async function underLoad(act: () => Promise<unknown>): Promise<void> {
  let isOver = false;
  const load = all.load(8, () => isOver);
  await act().finally(() => {
    isOver = true;
    return load;
  });
  const outcomes = [...(await load), await all.sign()];
  expect([...new Set(outcomes.flatMap(({ failure }) => failure?.message ?? []))]).toEqual([]);
  expect(all.findings(outcomes)).toEqual([]);
}

/** As a package manager does it. */
function install(from: string, more = ''): void {
  copyFileSync(from, `${good.module}.new`);
  appendFileSync(`${good.module}.new`, more);
  renameSync(`${good.module}.new`, good.module);
}

const create = (key: string) =>
  all.administration.create({
    key,
    purpose: '',
    algorithms: ['ES256'],
    tokens: [],
    modulusBits: 0,
    verify: '',
  });
const use = (key: string) =>
  token.sign(
    { object: all.keys.bindings(`${key}#1`)[0]!.object, algorithm: 'ES256', data: Buffer.alloc(32) },
    { deadline: performance.now() + 10_000 },
  );
const recorded = () => all.log.of('token').map(({ operation }) => operation);

it('replaces the worker with a new module and session count without retrying any request, and keeps keys created meanwhile', async () => {
  const before = { ...token.worker!, ...token.info! };
  install(MODULE, 'next version');
  const made: string[] = [];
  await underLoad(async () => {
    const swapping = token.replaceWorker({ ...good, sessions: 3 }, 0);
    while (token.swaps === 0 && token.failure === undefined)
      made.push((await create(`app/${made.length}`)).name);
    expect(await (await swapping).rollbackReason).toBeUndefined();
  });
  expect(all.uses.filter(({ attempts }) => attempts?.length !== 1)).toEqual([]);
  for (const key of made) expect(await use(key)).toHaveLength(64);
  for (const key of made) all.keys.forget(all.version(key));
  expect(token.capacity).toBe(3);
  expect(token.info!.moduleSha256).not.toBe(before.moduleSha256);
  expect(() => process.kill(before.pid, 0)).toThrow('ESRCH');
  expect(recorded()).toEqual(['worker-replaced']);
});

it.each<[string, () => unknown, Partial<TokenConfig>, RegExp]>([
  ['returns wrong signatures', () => module.corrupt('C_Sign', ALWAYS), {}, /it is another key/],
  ['crashes in its tenth signature', () => module.crash('C_Sign', 10), {}, /SIGKILL/],
  ['finds another device', () => module.crash('C_Login'), { label: 'other' }, /did not log in/],
  [
    'is not a library',
    () => writeFileSync(`${good.module}.txt`, 'x'),
    { module: `${good.module}.txt` },
    /cannot load/,
  ],
  [
    'hangs in C_Initialize',
    () => {
      const fake = new FakeTimers();
      timers = fake;
      module.delay('C_Initialize', LONG_MS);
      void module.called('C_Initialize', 1).then(() => fake.advance(30_000));
    },
    {},
    /not ready 30000 ms/,
  ],
  [
    'cannot be audited',
    () => {
      all.log.rejection = ({ kind }) =>
        kind === 'token' ? new AuditError('AUDIT_UNAVAILABLE', 'disk full') : undefined;
    },
    {},
    /disk full/,
  ],
])('keeps the old worker when the new module %s', async (_, prepare, settings, why) => {
  const { current } = token;
  prepare();
  await underLoad(() =>
    expect(token.replaceWorker({ ...faulty, ...settings })).rejects.toMatchObject({
      reason: 'CONFLICT',
      message: expect.stringMatching(why),
    }),
  );
  expect(token.current).toBe(current);
});

it.each<[string, () => void]>([
  ['crashes', () => module.crash('C_Sign', 10)],
  ['fails', () => module.fail('C_Sign', 'CKR_DEVICE_ERROR', ALWAYS)],
])(
  'switches back to the old token worker when an updated PKCS#11 module at the same path %s after taking over',
  async (how, harm) => {
    const { pid } = token.worker!;
    install(module.module);
    await underLoad(async () => {
      const { rollbackReason: wentBack } = await token.replaceWorker(undefined, LONG_MS);
      expect(token.worker!.pid).not.toBe(pid);
      await create(`app/${how}`);
      harm();
      expect(await wentBack).toBeDefined();
    });
    install(MODULE);
    expect(token.worker!.pid).toBe(pid);
    expect(await use(`app/${how}`)).toHaveLength(64);
    expect(recorded()).toEqual(['worker-replaced', 'worker-restored']);
  },
);

it('a drained or quarantined token stays so when its worker is replaced', async () => {
  token.drain();
  const { rollbackReason: wentBack } = await token.replaceWorker(faulty, LONG_MS);
  expect(token.state).toBe('draining');
  token.quarantine('wrong bytes');
  expect(await wentBack).toBe('wrong bytes');
  expect([token.state, token.current.config.module]).toEqual(['blocked', good.module]);
  await token.replaceWorker(good);
  expect(token.advice).toContain('wrong bytes');
  await token.unblock();
  await becomes(token, ({ state }) => state !== 'starting');
  expect(token.state).toBe('draining');
});
