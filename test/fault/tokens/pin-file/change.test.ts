/** `tokens change-pin --new-pin-file` on a real broker whose policy has `governance`. */

import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  linkSync,
  lstatSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';
import { runTokens } from '../../../fakes/instance/changing-tokens.ts';
import { MAIN } from '../../../fakes/instance/instance.ts';
import { operator, workload } from '../../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../../fakes/instance/instance-policy.ts';
import { editYaml, putFile, reload } from '../../../fakes/instance-config.ts';
import { Load, wholeLog } from '../../broker/harness.ts';
import { PinHost } from './host.ts';

const host = new PinHost();
const PIN_FILE = 'secrets/token-a.pin';
const isRoot = process.getuid?.() === 0;
let before: ReturnType<PinHost['surroundings']>;
let wrongPins = 0;

beforeAll(() =>
  host.start(async (directory) => {
    const { block } = await makePerson(directory, 'alice');
    const governance = 'governance: { approvals: 1, of: people, within: 1h }';
    await endPolicyWith(directory, `\ngroups: { people: [alice] }\n${governance}\napprovers:\n${block}`);
  }),
);
beforeEach(() => {
  host.offer();
  before = host.surroundings();
  wrongPins = host.module.wrongPins;
});
afterEach(() => {
  host.module.heal();
  expect(host.module.wrongPins).toBe(wrongPins);
});
afterAll(() => host.stop());

async function expectRefusal(why: string | RegExp, attempt = () => host.change()): Promise<void> {
  const [files, pins, calls] = [host.surroundings(), host.configuredPins(), host.module.calls('C_Login')];
  const { code, err } = await attempt();
  expect([code === 0, err]).toEqual([false, expect.stringMatching(why)]);
  expect(err).not.toContain('secret-');
  expect([host.surroundings(), host.configuredPins(), host.module.calls('C_Login')]).toEqual([
    files,
    pins,
    calls,
  ]);
}

/** Applies a setting until the test ends. */
async function configure(path: readonly (string | number)[], value: unknown, isActive = true): Promise<void> {
  const text = await editYaml(host.instance, (yaml) => yaml.setIn(path, yaml.createNode(value)));
  const apply = async () => {
    await using admin = await operator(host.instance);
    await reload(admin);
  };
  onTestFinished(async () => {
    await putFile(host.instance, 'lastmile.yaml', text);
    await apply();
  });
  if (isActive) await apply();
}

it('changes the PIN under load without a failed request, keeps the owner and mode, and records no PIN', async () => {
  chmodSync(host.path(PIN_FILE), 0o400);
  if (isRoot) chownSync(host.path(PIN_FILE), 0, 12_345);
  onTestFinished(() => chmodSync(host.path(PIN_FILE), 0o600));
  before = host.surroundings();
  await using client = await workload(host.instance, 'payments', { deadlineMs: 60_000 });
  const load = new Load(client, 'during', 2);
  const { code, out, err } = await host.change();
  await load.more(5);
  await load.stop();
  expect([code, err, load.reasons()]).toEqual([0, '', {}]);
  await host.expectChanged(before);
  await using admin = await operator(host.instance);
  expect(JSON.stringify([out, host.instance.output(), [...(await wholeLog(admin))]])).not.toContain(
    host.next,
  );

  const logins = host.module.calls('C_Login');
  expect(JSON.parse((await host.change('--json')).out)).toMatchObject([{ token: 'a', changed: false }]);
  expect(host.module.calls('C_Login')).toBe(logins);
});

it('replaces the target of a symbolic link, and keeps the link', async () => {
  renameSync(host.path(PIN_FILE), host.path('../elsewhere.pin'));
  symlinkSync(host.path('../elsewhere.pin'), host.path(PIN_FILE));
  onTestFinished(() => renameSync(host.path('../elsewhere.pin'), host.path(PIN_FILE)));
  expect(await host.change()).toMatchObject({ code: 0 });
  await host.expectChanged(before);
  expect(lstatSync(host.path(PIN_FILE)).isSymbolicLink()).toBe(true);
});

it('undoes every step if the token rejects the new PIN', async () => {
  host.offer('123');
  expect(await host.change()).toMatchObject({ code: 1, err: expect.stringContaining('CKR_PIN_LEN_RANGE') });
  expect([host.accepted(), host.configuredPins(), host.surroundings()]).toEqual([
    [host.old],
    [host.old],
    before,
  ]);
});

it('tries a PIN file that has become wrong only once, however often the command is repeated', async () => {
  writeFileSync(host.path(PIN_FILE), 'no longer right');
  for (const _ of [1, 2]) expect((await host.change()).err).toContain('rejected the PIN');
  wrongPins++;
  expect(host.surroundings()).toEqual(before);
  writeFileSync(host.path(PIN_FILE), host.old);
  await runTokens(host.instance.directory, 'release a --use pin');
});

it('excludes a second command, and resumes only with the same PIN, even if lastmile.yaml has lost `next_pin`', async () => {
  const { child, ended, stopped } = host.spawn('before rename token-a.pin 1');
  await stopped();
  const { mode, uid, gid } = lstatSync(host.path(`${PIN_FILE}.changing`));
  expect([mode, uid, gid]).toEqual(before.access);
  await expectRefusal('another PIN change is running');
  child.kill('SIGKILL');
  await ended;
  rmSync(host.path('.pin-change.lock'));
  writeFileSync(host.path('../other.pin'), 'secret-other');
  await expectRefusal('a different PIN is unfinished', () => host.change('--others-hold', '../other.pin'));

  // As a deployment tool would.
  await host.instance.end();
  await putFile(host.instance, 'lastmile.yaml', before.config);
  host.instance = await host.instance.serveAgain();
  writeFileSync(host.path('../new.pin'), Buffer.from(`\ufeff${host.next}\r\n`, 'utf16le'));
  expect(await host.change()).toMatchObject({ code: 0 });
  await host.expectChanged(before);
});

it("drains a token with `login_per_session`, ends that drain after an interruption, and leaves an operator's drain", async () => {
  await configure(['tokens', 0, 'overrides'], { login_per_session: true });
  before = host.surroundings();
  await using admin = await operator(host.instance);
  await admin.admin('CreateKey', { key: 'only/here', algorithms: ['ES256'], tokens: ['a'] });
  const sole = (await host.status()).token.soleKeys.length;
  expect(sole).toBeGreaterThan(0);
  await expectRefusal(`add --stranded ${sole}`);
  const { child, ended, stopped } = host.spawn('before rm token-a.pin.drained 1', `--stranded ${sole}`);
  await stopped();
  child.kill('SIGKILL');
  await ended;
  expect(await host.change()).toMatchObject({ code: 0 });
  await host.expectChanged(before);

  await runTokens(host.instance.directory, `drain a --stranded ${sole}`);
  host.offer();
  expect(await host.change()).toMatchObject({ code: 0 });
  expect([(await host.status()).token.state, host.accepted()]).toEqual(['draining', [host.next]]);
  await runTokens(host.instance.directory, 'undrain a');
});

it('refuses to start without the confirmation that other brokers hold their logins', () =>
  expectRefusal('add --others-hold', () => host.change('')));

it("refuses the broker's PIN file as the new one", () =>
  expectRefusal("the broker's own file", () => host.change('--others-hold', PIN_FILE)));

it('does not repeat a PIN that was typed in place of the file', () =>
  expectRefusal('names no file', () => host.change('--others-hold', 'secret-typed')));

it('refuses while logins are on hold', async () => {
  await runTokens(host.instance.directory, 'hold a');
  await expectRefusal('logins are held');
  await runTokens(host.instance.directory, 'release a --use pin');
});

it('refuses a `next_pin` of the operator', async () => {
  await configure(['tokens', 0, 'next_pin'], { file: '../new.pin' });
  await expectRefusal('has a `next_pin`');
});

it('refuses if lastmile.yaml has edits that are not active', async () => {
  await configure(['listen', 'workloads'], '127.0.0.1:0', false);
  await expectRefusal('edits that are not active');
});

it('refuses a PIN file that has a hard link', async () => {
  linkSync(host.path(PIN_FILE), host.path('../linked.pin'));
  onTestFinished(() => rmSync(host.path('../linked.pin')));
  await expectRefusal(/hard link.*maintain-tokens.md#change-a-pin/s);
});

it.runIf(isRoot)("refuses as root if another user owns the PIN file's directory", async () => {
  chownSync(host.path('secrets'), 12_345, 0);
  onTestFinished(() => chownSync(host.path('secrets'), 0, 0));
  await expectRefusal('belongs to user 12345');
});

it.runIf(isRoot).each([
  ['secrets', 'file system is read-only'],
  [PIN_FILE, 'mount point'],
])('refuses if %s is a read-only mount', (mounted, why) =>
  expectRefusal(why, async () => {
    const script = 'mount --bind -o ro "$0" "$0" && exec "$@"';
    const words = 'tokens change-pin a --new-pin-file ../new.pin --others-hold --reason test --timeout 60';
    const command = [process.execPath, MAIN, ...words.split(' '), '--instance', '.', '--as', 'operator'];
    const { status, stderr } = spawnSync('unshare', ['--mount', 'sh', '-c', script, mounted, ...command], {
      cwd: host.instance.directory,
      encoding: 'utf8',
    });
    return { code: status, out: '', err: stderr };
  }),
);
