// @module-tag slow
// @module-tag starts-first

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { operator, status, untilStatus, workload } from '../../fakes/instance/instance-clients.ts';
import { addToken, initialiseAgain, wipe } from '../../fakes/instance/instance-tokens.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

/**
 * Tokens that are reinitialised, replaced or duplicated outside the broker, by a firmware flash, a new device or a
 * shell user. The audit log records every serial that received a PIN.
 */
let instance: RunningInstance;
let client: ControlClient;

beforeEach(async () => {
  instance = await startInstance();
  client = await operator(instance);
});

afterEach(async () => {
  await client?.close();
  await instance?.stop();
});

async function restart(meanwhile: () => Promise<void> | void): Promise<void> {
  await client.close();
  await instance.end();
  await meanwhile();
  instance = await instance.serveAgain();
  client = await operator(instance);
}

const lastmile = (...args: string[]): Promise<string> =>
  runLastmile([...args, '--instance', instance.directory, '--as', 'operator']);

async function signs(): Promise<void> {
  await using payments = await workload(instance, 'payments');
  await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('hello') });
}

/** The serials that received a PIN, from the audit log. */
async function loggedInto(): Promise<ReadonlySet<string>> {
  const { entries } = await client.audit('Query', { operation: 'login', limit: 1000 });
  return new Set(
    entries.map(({ entry }) => {
      const { detail } = JSON.parse(Buffer.from(entry).toString('utf8')) as { detail: { token: string } };
      return detail.token;
    }),
  );
}

const at = (token: string) => ({ directory: instance.directory, token });
const serialOf = async (token: string): Promise<string> =>
  (await status(client)).tokens.find(({ name }) => name === token)!.serial;

describe('a reinitialised token', () => {
  it('sends no PIN until the new serial is accepted, then allows removing the old replicas', async () => {
    const old = await serialOf('b');
    let fresh = '';
    await restart(async () => {
      fresh = await initialiseAgain(at('b'));
    });
    await signs();
    expect((await loggedInto()).has(fresh)).toBe(false);
    const before = await status(client);
    expect(before.tokens.find(({ name }) => name === 'b')).toMatchObject({
      state: 'blocked',
      serial: fresh,
      knownSerial: old,
      stranger: true,
    });
    expect(before.warnings.join('\n')).toContain(`lastmile tokens accept b=${fresh} --reason '…'`);
    expect(before.warnings.join('\n')).toMatch(/keys that are missing a replica: .*payments\/jwt#1/);
    await expect(lastmile('tokens', 'accept', `b=${old}`, '--reason', 'flashed')).rejects.toThrow(fresh);
    await expect(lastmile('keys', 'take-off', old, '--reason', 'flashed')).rejects.toThrow(
      'token b has that serial',
    );

    await lastmile('tokens', 'accept', `b=${fresh}`, '--reason', 'flashed');
    const { warnings } = await untilStatus(client, ({ tokens }) =>
      tokens.every(({ state }) => state === 'ready'),
    );
    expect((await loggedInto()).has(fresh)).toBe(true);
    expect(warnings.join('\n')).toContain('token b holds no key');
    expect(warnings.join('\n')).toContain(`no configured token has serial ${old}`);
    expect(await lastmile('keys', 'list')).toMatch(new RegExp(`payments/jwt .* 1/2 +a, ${old} \\(gone\\)`));

    expect(await lastmile('keys', 'take-off', old, '--reason', 'flashed')).toContain('payments/jwt#1');
    expect((await status(client)).warnings.join('\n')).toContain('payments/jwt#1 (1 of 2)');
    await restart(() => undefined);
    const after = await status(client);
    expect(after.tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
    expect(after.warnings.join('\n')).toContain('payments/jwt#1 (1 of 2)');
    await signs();
  });

  it('blocks two reinitialised tokens until `tokens accept` confirms their serials, and a previously drained one stays drained', async () => {
    await lastmile('tokens', 'drain', 'b', '--reason', 'firmware');
    const fresh: string[] = [];
    await restart(async () => {
      for (const token of ['a', 'b']) fresh.push(await initialiseAgain(at(token)));
    });
    const before = await status(client);
    expect(before.tokens.map(({ state }) => state)).toEqual(['blocked', 'blocked']);
    expect(before.warnings.find((warning) => warning.startsWith('no token can use'))).toContain(
      'payments/jwt#1',
    );
    for (const serial of fresh) expect((await loggedInto()).has(serial)).toBe(false);
    await lastmile('tokens', 'accept', `a=${fresh[0]}`, `b=${fresh[1]}`, '--reason', 'both flashed');
    const { warnings } = await untilStatus(
      client,
      ({ tokens }) => tokens[0]!.state === 'ready' && tokens[1]!.state === 'draining',
    );
    expect(warnings.join('\n')).toContain('token a holds no key');
    expect(warnings.find((warning) => warning.startsWith('no token can use'))).toContain('payments/jwt#1');
    expect(
      await lastmile(
        'keys',
        'create',
        'app/fresh',
        '--purpose',
        'sign',
        '--algorithm',
        'ES256',
        '--token',
        'a',
      ),
    ).toContain('app/fresh');
  });

  it('if two tokens share a label, logs in only to the one with the known serial number and warns about the other', async () => {
    const old = await serialOf('b');
    let other = '';
    await restart(async () => {
      other = await addToken(at('b'));
    });
    const { tokens, warnings } = await status(client);
    expect(tokens[1]).toMatchObject({ state: 'ready', serial: old, namesakes: [other] });
    expect(warnings.join('\n')).toContain(`another token has the label of token b, with serial ${other}`);
    expect((await loggedInto()).has(other)).toBe(false);
  });

  it('`status` warns that no token has the configured label, and lists the token labels that the module does have', async () => {
    await restart(async () => {
      await wipe(at('b'));
      await addToken(at('b'), 'another');
    });
    const told = /token b is down: .*no token with label "lastmile-b"; present: label "another"/;
    await untilStatus(client, ({ warnings }) => told.test(warnings.join('\n')));
    await signs();
  });

  it('is blocked even if the state database has lost the known token serials, because the audit log also records them', async () => {
    let fresh = '';
    await restart(async () => {
      const db = new DatabaseSync(join(instance.directory, 'state', 'state.db'));
      db.exec('DELETE FROM token_known');
      db.close();
      fresh = await initialiseAgain(at('b'));
    });
    expect((await status(client)).tokens).toMatchObject([
      { state: 'ready' },
      { state: 'blocked', serial: fresh },
    ]);
    expect((await loggedInto()).has(fresh)).toBe(false);
  });
});

describe('a token with other firmware than lastmile.yaml requires', () => {
  it('blocks the token without a login until it meets the requirement, and explains why', async () => {
    const file = join(instance.directory, 'lastmile.yaml');
    const text = await readFile(file, 'utf8');
    const { firmware } = (await status(client)).tokens[1]!;
    const requiring = (condition: string) => () =>
      writeFile(
        file,
        text.replace('label: lastmile-b\n', `label: lastmile-b\n    require: { firmware: "${condition}" }\n`),
      );
    const madeOn = (condition: string): Promise<string> =>
      lastmile('rotate', 'plan', 'payments/jwt', `born-on:firmware${condition}`);
    expect(await madeOn(`<=${firmware}`)).toMatch(/^order: +payments\/jwt@/m);
    expect(await madeOn(`<${firmware}`)).toBe('no key is selected\n');
    await restart(requiring(`>${firmware}`));
    const { tokens, warnings } = await status(client);
    expect(tokens).toMatchObject([{ state: 'ready' }, { state: 'blocked', firmware, keys: [] }]);
    expect(warnings.join('\n')).toContain(
      `token b is blocked: lastmile.yaml requires firmware >${firmware}, but the token reports "${firmware}"`,
    );
    await signs();
    const logins = async () =>
      (await client.audit('Query', { operation: 'login', limit: 1000 })).entries.length;
    const before = await logins();
    await lastmile('tokens', 'unblock', 'b', '--reason', 'looked at again');
    await untilStatus(client, (now) => now.tokens[1]!.state === 'blocked');
    expect(await logins()).toBe(before);
    await restart(requiring(`>=${firmware}`));
    expect((await status(client)).tokens).toMatchObject([{ state: 'ready' }, { state: 'ready' }]);
  });
});

describe('the remedies of token alarms', () => {
  const alarms = async () => (await status(client)).alarms;
  const run = (line: string) => lastmile(...line.split(' '));
  const untilGone = ({ id }) => untilStatus(client, (now) => now.alarms.every((one) => one.id !== id));
  /** Runs every command, because each test has made all of their conditions true. */
  async function follow(alarm): Promise<void> {
    for (const command of commandsOf(alarm)) await lastmile(...command);
    await untilGone(alarm);
  }

  it('end a drain, a hold and a key on a single token', async () => {
    await run('tokens drain b --reason test');
    await expectRemedy('token-drained', alarms, follow);
    await run('keys create app/sole --purpose encrypt --algorithm A256GCM --token b');
    await run('tokens drain b --stranded 1 --reason test');
    await expectRemedy('key-unusable', alarms, follow);
    await expectRemedy('key-on-single-token', alarms, follow);
    await run('tokens hold b --reason test');
    await expectRemedy('pin-logins-held', alarms, (held) =>
      follow({ ...held, remedy: held.remedy.filter(({ when }) => !when.includes('next_pin')) }),
    );
  });

  it('return a replaced device to service, with a new log key', async () => {
    await run('keys create app/sole --purpose encrypt --algorithm A256GCM --token a');
    await restart(async () => void (await initialiseAgain(at('a'))));
    // The command exits 1, because the log key is lost.
    await expectRemedy('token-unrecognised', alarms, (found) =>
      expect(follow(found)).rejects.toThrow('lastmile/log'),
    );
    await expectRemedy('log-key-lost', alarms, follow);
    await expectRemedy('key-lost', alarms, follow);
    await expectRemedy('device-gone', alarms, follow);
  });

  it('end the alarm about a shared label', async () => {
    const serial = await serialOf('b');
    await restart(async () => void (await addToken(at('b'))));
    await expectRemedy('token-label-shared', alarms, async (found) => {
      const file = join(instance.directory, 'lastmile.yaml');
      await writeFile(
        file,
        (await readFile(file, 'utf8')).replace('label: lastmile-b', `serial: "${serial}"`),
      );
      await follow({ ...found, remedy: found.remedy.slice(0, 2) });
    });
  });
});
