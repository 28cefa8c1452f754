// @module-tag slow

/** Tests upgrades to broken builds, and faults and concurrent changes during an upgrade. */

import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { STATE_SCHEMA } from '../../../broker/state/sqlite/database.ts';
import { NEWER_STATE, upgrade } from '../../fakes/instance/builds.ts';
import { entries, refusal, status, tokenOf } from '../../fakes/instance/instance-clients.ts';
import { canMount } from '../../fakes/system/mounting.ts';
import { descendants, isRunning, until } from '../../fault/broker/harness.ts';
import { startUnderLoad, type UnderLoad } from './under-load.ts';

const reason = 'a test';
const message = Buffer.from('a message');
let at: UnderLoad;
const file = (path: string): string => join(at.instance.directory, path);

beforeAll(async () => {
  at = await startUnderLoad({
    prepare: async (directory) => {
      if (!canMount()) return;
      const audit = join(directory, 'audit');
      renameSync(audit, `${audit}.made`);
      mkdirSync(audit);
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=300m,mode=0700', 'lastmile-test', audit]);
      cpSync(`${audit}.made`, audit, { recursive: true });
    },
  });
});
afterAll(async () => {
  await at.instance.end();
  if (canMount()) execFileSync('umount', [file('audit')]);
  await at.stop();
});

/** Checks that the upgrade is refused without interrupting service or replacing any process. */
async function expectRefused(why: RegExp, ...more: string[]): Promise<void> {
  const before = (await status(at.admin)).processes;
  const { err } = await at.survives(() => upgrade(at.instance, '--json', ...more));
  expect(JSON.parse(err)).toMatchObject({
    error: { reason: 'CONFLICT', message: expect.stringMatching(why) },
  });
  expect((await status(at.admin)).processes.map(({ pid }) => pid)).toEqual(before.map(({ pid }) => pid));
  expect(existsSync(file('state/state.upgrade.db'))).toBe(false);
}

describe('an upgrade', () => {
  it.each([
    ['does not start', "await import('./missing.js');", /it ended with exit code 1/],
    [
      'has an older audit log format',
      `patch('entry/entry-format.ts', /['"]approval['"],/, '');`,
      /the log was written by Lastmile \d\S+, with entries of kind approval/,
    ],
  ])(
    'refuses to upgrade to a broker build that %s, audits the refusal, and does not log in to any token',
    async (_what, prelude, why) => {
      const logins = await entries(at.admin, { operation: 'login-accepted' });
      at.builds.install('bad', prelude);
      await expectRefused(why);
      expect(await entries(at.admin, { operation: 'login-accepted' })).toEqual(logins);
      expect(await entries(at.admin, { operation: 'broker.upgrade', limit: 1 })).toMatchObject([
        { performed: 'no', detail: { problem: expect.stringMatching(why) } },
      ]);
    },
  );

  it('is refused if an existing key fails its self-test under the new software version', async () => {
    at.builds.install(
      'bad',
      `patch('keys/examine-object.ts', 'catalogMismatch(version, object, attributes)', "(version.name === 'payments/jwt' ? 'a bug' : undefined)");`,
    );
    await expectRefused(/payments\/jwt#1 on token a: a bug; payments\/jwt#1 on token b/);
  });

  it('tries a wrong PIN only once across repeated upgrades', async () => {
    at.builds.install('0.1.0');
    const pin = readFileSync(file('secrets/token-b.pin'));
    writeFileSync(file('secrets/token-b.pin'), 'not the PIN');
    for (let i = 0; i < 2; i++) await expectRefused(/token b: the token rejected the PIN.*tokens unblock b/);
    writeFileSync(file('secrets/token-b.pin'), pin);
    expect(await entries(at.admin, { operation: 'login-rejected' })).toHaveLength(1);
    await at.admin.admin('UnblockToken', { token: 'b', reason });
  });

  it("keeps key changes and freezes issued while it runs, refuses a second upgrade, and audits the new broker's token logins", async () => {
    const logins = (await entries(at.admin, { operation: 'login-accepted' })).length;
    const ended = await at.builds.upgradeHalting(at.instance, 'logging-in', async () => {
      expect((await upgrade(at.instance)).err).toContain('is in progress');
      await at.admin.admin('CompromiseKeyVersion', { key: 'payments/webhook', version: 1, reason });
      await at.admin.admin('Freeze', { kind: 'key', subject: 'payments/data', reason });
    });
    expect(ended).toMatchObject({ code: 0 });
    expect(await entries(at.admin, { operation: 'login-accepted' })).toHaveLength(logins + 2);
    expect(await at.client.mac({ key: 'payments/webhook', message })).toMatchObject({ version: 2 });
    expect(
      (await refusal(at.client.encrypt({ key: 'payments/data', plaintext: message }))).message,
    ).toContain('frozen');
  });

  it('preserves a token drain that was requested during the upgrade', async () => {
    const ended = await at.builds.upgradeHalting(at.instance, 'logging-in', () =>
      at.admin.admin('DrainToken', { token: 'b', reason }),
    );
    expect([ended.code, tokenOf(await status(at.admin), 'b').state]).toEqual([0, 'draining']);
    await at.admin.admin('UndrainToken', { token: 'b', reason });
  });

  it.skipIf(!canMount()).each([
    ['logging-in', /"problem":"the disk of \S+ is full/],
    ['locked', /no broker can start until disk space is freed/],
  ] as const)(
    'fails if the disk fills at %s, and the old build serves once space is freed',
    async (step, said) => {
      const { pid } = await at.serving();
      await at.survives(async () => {
        const ended = at.builds.upgradeHalting(at.instance, step, () =>
          spawnSync('dd', ['if=/dev/zero', `of=${file('audit/filler')}`, 'bs=1M']),
        );
        await Promise.race([at.instance.says(said), ended]);
        rmSync(file('audit/filler'));
        await ended;
      });
      expect(await at.serving()).toMatchObject({ pid, state: 'failed' });
    },
  );

  it('refuses a rollback after a schema change, and names the saved state file', async () => {
    at.builds.install('9.0.0', NEWER_STATE);
    expect(await upgrade(at.instance)).toMatchObject({ code: 0 });
    expect(existsSync(file(`state/state.schema-${STATE_SCHEMA}.db`))).toBe(true);
    await expectRefused(/cannot read the state any more: .*state\.schema-\d+\.db/, '--back');
  });

  it('restarts the new broker version if that version is killed after it has changed the database schema', async () => {
    const program = at.builds.install(
      '9.1.0',
      NEWER_STATE.replace("STRICT;'", "STRICT;', 'DROP TABLE later;'"),
    );
    const { err } = await at.survives(() =>
      at.builds.upgradeHalting(at.instance, 'locked', () => process.kill(at.writers()[0]!, 'SIGKILL')),
    );
    expect(err).toContain(`the broker restarted: ${program}`);
    await at.expectSoundLog();
  });

  it('aborts on SIGTERM and shuts down cleanly', async () => {
    const halted = at.builds.haltAt(at.instance, 'logging-in');
    await at.admin.admin('UpgradeBroker', { reason });
    await halted;
    const processes = descendants(at.instance.pid);
    const ended = at.instance.end();
    at.builds.goOn();
    expect([await ended, processes.filter(isRunning)]).toEqual([0, []]);
  });

  it('terminates a hung upgrade on a second SIGTERM', async () => {
    at.instance = await at.instance.serveAgain();
    const halted = at.builds.haltAt(at.instance, 'locked');
    await at.admin.admin('UpgradeBroker', { reason });
    await halted;
    const processes = descendants(at.instance.pid);
    // Signals within a second of the first count as duplicates.
    const again = setInterval(() => void at.instance.end(), 200);
    await until('all processes are gone', () => !processes.some(isRunning)).finally(() => {
      clearInterval(again);
      at.builds.goOn();
    });
    expect(await at.instance.ended).not.toBe(0);
  });
});
