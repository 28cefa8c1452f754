// @module-tag starts-first

import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ED25519_COSIGNATURE, formatKeyOfType, makeVerifierKey } from '../../broker/audit/tlog/note.ts';
import { witnessPolicyText } from '../fakes/audit/witness.ts';
import { MAIN, type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { operator, untilStatus, workload } from '../fakes/instance/instance-clients.ts';
import { copyLiveLog } from '../fakes/instance/live-files.ts';
import { editYaml, reload } from '../fakes/instance-config.ts';
import { freePort } from '../fakes/network/free-port.ts';
import { Daemon } from '../with-tools/modules/daemon.ts';
import { built, counterpart, GO, goInstall, HERE, must, type Need, type Ran, run } from './support.ts';

const MODULE = join(HERE, 'log');
const SSH: Need = { what: 'ssh-agent', from: 'Debian: apt-get install openssh-client' };
const WITNESS = 'witness.example/w1';

counterpart('verifying and witnessing the audit log with third-party tools', [GO, SSH], () => {
  let tools: string;
  let scratch: string;
  let instance: RunningInstance;
  const daemons: Daemon[] = [];
  beforeAll(async () => {
    tools = await built('transparency-log', [MODULE], async (place) => {
      const programs = ['litewitness', 'witnessctl'].map((name) => `filippo.io/torchwood/cmd/${name}`);
      await goInstall(MODULE, place, ...programs, '.');
    });
    scratch = await mkdtemp(join(tmpdir(), 'lastmile-log-'));
    instance = await startInstance({
      prepare: async (directory) =>
        void (await must('cp', ['-a', join(directory, 'audit'), join(directory, 'state'), scratch])),
    });
  });
  afterAll(async () => {
    for (const daemon of daemons.toReversed()) await daemon.stop();
    await instance?.stop();
    if (scratch !== undefined) await rm(scratch, { recursive: true });
  });

  const file = (name: string): string => join(scratch, name);
  const verifier = (...args: readonly string[]): Promise<Ran> =>
    run(join(tools, 'log'), ['-vkey', file('vkeys'), ...args]);

  /** Signs `count` messages, requests a checkpoint and copies the log. Returns the last leaf index and the checkpoint. */
  async function grow(
    name: string,
    count: number,
  ): Promise<{ leafIndex: number; size: number; checkpoint: string }> {
    await using payments = await workload(instance, 'payments');
    let leafIndex = 0;
    for (let n = 0; n < count; n++) {
      const message = Buffer.from(`${name} ${n}`);
      ({ leafIndex } = (await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message })).log);
    }
    await using auditor = await operator(instance, 'auditor');
    const { checkpoint, verifierKeys } = await auditor.audit('GetCheckpoint', { fresh: true });
    await writeFile(file('vkeys'), verifierKeys.join('\n'));
    const { receipt, entry } = await payments.getReceipt(leafIndex);
    await writeFile(file(`${name}.tlog-proof`), receipt);
    await writeFile(file(`${name}.entry`), entry);
    copyLiveLog(join(instance.directory, 'audit'), file(name));
    return { leafIndex, size: Number(checkpoint.split('\n')[1]), checkpoint };
  }

  test('golang.org/x/mod verifies the tiles, entries, consistency and a receipt', async () => {
    await grow('first', 20);
    // Grow past one full tile and entry bundle.
    const { leafIndex } = await grow('second', 280);
    const proof = ['-proof', file('second.tlog-proof'), '-entry', file('second.entry')];
    const said = await verifier('-directory', file('second'), '-old', file('first/checkpoint'), ...proof);
    const size = Number((await readFile(file('second/checkpoint'), 'utf8')).split('\n')[1]);
    const old = Number((await readFile(file('first/checkpoint'), 'utf8')).split('\n')[1]);
    expect(size).toBeGreaterThan(290);
    expect(said).toMatchObject({ code: 0, stderr: '' });
    const [checkpoint, ...others] = said.stdout.trim().split('\n');
    expect(checkpoint).toMatch(/^checkpoint \S+ \d+$/);
    expect(others).toEqual([
      `entries ${size}`,
      'inclusion',
      `consistent ${old}`,
      expect.stringMatching(`^receipt ${leafIndex} \\d+$`),
    ]);
  });

  test('the Go verifier rejects a log with one altered byte', async () => {
    const bundle = file('second/tile/entries/000');
    const content = await readFile(bundle);
    content[1000] = (content[1000] ?? 0) ^ 1;
    await writeFile(bundle, content);
    const said = await verifier('-directory', file('second'));
    expect(said).toMatchObject({
      code: 1,
      stdout: expect.stringMatching(/\nFAILED entry \d+ is not what the tree says\n$/),
    });
  });

  test('litewitness cosigns the first and later checkpoints through the egress process', async () => {
    const witness = await startWitness();
    const logs = `log ${await readFile(file('vkeys'), 'utf8')}\n`;
    await writeFile(file('policy'), logs + witnessPolicyText([witness]));
    await using admin = await operator(instance);
    await editYaml(instance, (yaml) => yaml.setIn(['audit', 'witnesses'], { policy: file('policy') }));
    await reload(admin);
    await untilStatus(admin, ({ witnessedSize }) => witnessedSize > 0);
    const { leafIndex } = await grow('third', 30);
    expect(await readFile(file('third.tlog-proof'), 'utf8')).toContain(`\n— ${WITNESS} `);

    // The Go verifier also accepts a cosigned receipt.
    const proof = ['-proof', file('third.tlog-proof'), '-entry', file('third.entry')];
    expect(await verifier('-directory', file('third'), ...proof)).toMatchObject({ code: 0 });
    const ours = [
      'audit',
      'verify',
      '--directory',
      join(instance.directory, 'audit'),
      '--witness-policy',
      file('policy'),
      '--json',
    ];
    expect(JSON.parse(await must(process.execPath, [MAIN, ...ours])).witnessedSize).toBeGreaterThan(
      leafIndex,
    );
  });

  test('during a rotation of the log signing key, the Go verifier accepts the log with either the old or the new key', async () => {
    await using admin = await operator(instance);
    const { verifierKeys } = await admin.admin('RotateLogKey', { reason: 'old', token: 'b' });
    await grow('fifth', 1);
    expect(verifierKeys).toHaveLength(2);
    for (const vkey of verifierKeys) {
      await writeFile(file('vkeys'), vkey);
      const proof = ['-proof', file('fifth.tlog-proof'), '-entry', file('fifth.entry')];
      expect(await verifier('-directory', file('fifth'), ...proof)).toMatchObject({ code: 0, stderr: '' });
    }
  });

  test('broker status reports a problem with litewitness until the witness is given the new log signing key', async () => {
    await using admin = await operator(instance);
    await untilStatus(admin, ({ witnesses }) => witnesses[0]!.problem.includes('next key'));
    await witnessctl('add-key', '-key', (await admin.audit('GetCheckpoint', {})).verifierKeys[1]!);
    await grow('sixth', 1);
    await untilStatus(admin, ({ witnesses }) => witnesses[0]!.problem === '');
  });

  test('the Go verifier accepts an ECDSA log key, but litewitness does not', async () => {
    await using admin = await operator(instance);
    await admin.admin('RollBackRotation', { key: 'lastmile/log', reason: 'another algorithm' });
    const { verifierKeys } = await admin.admin('RotateLogKey', { reason: 'old', algorithm: 'ES256' });
    await grow('seventh', 1);
    await writeFile(file('vkeys'), verifierKeys[1]!);
    const proof = ['-proof', file('seventh.tlog-proof'), '-entry', file('seventh.entry')];
    expect(await verifier('-directory', file('seventh'), ...proof)).toMatchObject({ code: 0, stderr: '' });
    await expect(witnessctl('add-key', '-key', verifierKeys[1]!)).rejects.toThrow(
      'Error parsing verifier key',
    );
  });

  test('litewitness stops the broker from starting after its log and state are rolled back', async () => {
    await instance.end();
    await must('sh', [
      '-c',
      'cd "$0" && rm -r audit state && mv "$1/audit" "$1/state" .',
      instance.directory,
      scratch,
    ]);
    await expect(instance.serveAgain().then(({ end }) => end())).rejects.toThrow('rolled back or forked');
  });

  async function witnessctl(verb: string, ...args: readonly string[]): Promise<void> {
    const [origin = ''] = (await readFile(file('vkeys'), 'utf8')).split('+');
    await must(join(tools, 'witnessctl'), [verb, '-db', file('witness.db'), '-origin', origin, ...args]);
  }

  async function startWitness(): Promise<{ name: string; url: string; vkey: string }> {
    const socket = file('agent.sock');
    const agent = await Daemon.start('ssh-agent', ['-D', '-a', socket], {
      isReady: async () => (await run('ssh-add', ['-l'], { env: { SSH_AUTH_SOCK: socket } })).code === 1,
    });
    daemons.push(agent);
    await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file('witness')]);
    await must('ssh-add', ['-q', file('witness')], { env: { SSH_AUTH_SOCK: socket } });
    const [vkey = ''] = (await readFile(file('vkeys'), 'utf8')).split('\n');
    await witnessctl('add-log');
    await witnessctl('add-key', '-key', vkey);
    const fingerprint = (await must('ssh-keygen', ['-lf', file('witness.pub')])).split(' ')[1] ?? '';
    const url = `http://127.0.0.1:${await freePort()}`;
    const options = ['-db', file('witness.db'), '-name', WITNESS, '-key', fingerprint, '-ssh-agent', socket];
    const witness = await Daemon.start(
      join(tools, 'litewitness'),
      [...options, '-listen', url.slice('http://'.length)],
      { isReady: async () => (await fetch(url).catch(() => undefined)) !== undefined },
    );
    daemons.push(witness);
    // The last 32 bytes of the blob (RFC 8709, section 4).
    const blob = Buffer.from((await readFile(file('witness.pub'), 'utf8')).split(' ')[1] ?? '', 'base64');
    const key = makeVerifierKey(WITNESS, blob.subarray(-32), ED25519_COSIGNATURE);
    return { name: WITNESS, url, vkey: formatKeyOfType(key, ED25519_COSIGNATURE) };
  }
});
