import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { makeLogSigner } from '../../../../../test/fakes/audit/log-signer.ts';
import { FakeWitness, witnessPolicyText } from '../../../../../test/fakes/audit/witness.ts';
import { CommandLine } from '../../../../../test/fakes/commands/command-line.ts';
import { openAuditLog } from '../../../../audit/sequencer.ts';
import { FileStorage } from '../../../../audit/write/file-storage.ts';
import { MonitorStore } from './monitor-store.ts';

const signers = { a: makeLogSigner('a'), b: makeLogSigner('b') };
const SIGN = `origins ${signers.a.verifierKey} ${signers.b.verifierKey} --name security --signing-key key.pem`;
const BOTH = '--directory a=a --directory b=b';
let shell: CommandLine;

const audit = (line: string) => shell.run(['audit', ...line.split(' ')]);
const monitor = (more: string, state: string = randomUUID()) =>
  audit(`monitor --once --state ${state} --max-silence 1h --origins list --origins-key @vkey ${more}`);

async function grow(origin: 'a' | 'b'): Promise<void> {
  mkdirSync(shell.path(origin), { recursive: true });
  const storage = new FileStorage(shell.path(origin));
  const log = await openAuditLog({ storage, origin, indexPath: ':memory:', signer: signers[origin] });
  await log.heads.commit();
  await log.close();
}

beforeAll(async () => {
  shell = await CommandLine.start();
  await Promise.all([grow('a'), grow('b')]);
  cpSync(shell.path('b'), shell.path('backup'), { recursive: true });
  await grow('b');
  writeFileSync(
    shell.path('key.pem'),
    generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' }),
  );
  writeFileSync(shell.path('vkey'), (await audit(`${SIGN} --out list`)).out);
  writeFileSync(shell.path('cut'), readFileSync(shell.path('list'), 'utf8').replace(/log b.*\n/, ''));
});
afterAll(() => shell.stop());

it('`audit monitor` keeps a log rollback alarm until --acknowledge, and accepts the rolled-back log only after --forget', async () => {
  const restored = '--directory a=a --directory b=backup';
  expect(await monitor(BOTH, 'kept')).toMatchObject({
    code: 0,
    out: expect.stringMatching(/ b checked 6 entries .* 2 log.heads; no alarm/),
  });
  const { code, out } = await monitor(`${restored} --json`, 'kept');
  const alarms = out
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .filter(({ event }) => event === 'alarm');
  expect([code, alarms]).toMatchObject([4, [{ origin: 'b', kind: 'roll-back', checkpoints: { length: 2 } }]]);
  expect((await monitor(BOTH, 'kept')).code).toBe(4);
  expect((await audit('monitor --state kept --acknowledge b')).out).toContain('acknowledged roll-back');
  expect((await monitor(BOTH, 'kept')).code).toBe(0);
  expect((await monitor(restored, 'kept')).code).toBe(4);
  await audit('monitor --state kept --forget b');
  expect((await monitor(restored, 'kept')).code).toBe(0);
});

it('`audit monitor` waits for cosignatures until --grace has passed, then raises an `unwitnessed` alarm and exits 4', async () => {
  writeFileSync(shell.path('policy'), witnessPolicyText([new FakeWitness('w')], 1));
  const { code, out } = await monitor(`${BOTH} --witness-policy policy --grace 100ms`);
  expect([code, out.match(/ALARM unwitnessed/g)?.length]).toEqual([4, 2]);
});

it("`audit monitor` succeeds without a broker's audit log if the signed list of the cluster's logs marks it as retired", async () => {
  await audit(`${SIGN} --until b=1h --out retired`);
  expect((await monitor('--origins retired --directory a=a')).code).toBe(0);
  expect(await audit(`${SIGN} --until c=1h --out retired`)).toMatchObject({ code: 2 });
});

it.each([
  ['--directory a=a', 2, 'no source is given for b'],
  ['--directory a=a --directory b=a', 4, 'unverified (b)'],
  ['--directory a=a --directory b=nowhere', 4, 'missing (b)'],
  ['--directory a=a --broker b=nobody', 2, 'cannot read the profile'],
  ['--directory a=a --origins cut', 4, 'the signature of security is wrong'],
  [`${BOTH} --state list`, 2, 'not a database'],
  [`${BOTH} --state taken`, 2, 'locked'],
  [`${BOTH} --forget a`, 2, 'would have no effect'],
])('`audit monitor %s` reports the problem and exits %i', async (more, code, why) => {
  using _running = new MonitorStore(shell.path('taken'));
  expect(await monitor(more)).toMatchObject({ code, err: expect.stringContaining(why) });
});
