import { createHash, createPublicKey, verify } from 'node:crypto';
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { freePort } from '../fakes/free-port.ts';
import { MAIN, type RunningInstance, startInstance } from '../fakes/instance.ts';
import { operator, workload } from '../fakes/instance-clients.ts';
import { Daemon } from '../with-tools/modules/daemon.ts';
import { built, counterpart, GO, goInstall, HERE, must, type Need, type Ran, run } from './support.ts';

const MODULE = join(HERE, 'log');
const SSH: Need = { what: 'ssh-agent', from: 'Debian: apt-get install openssh-client' };
const WITNESS = 'witness.example/w1';

counterpart('the log, to programs that are not ours', [GO, SSH], () => {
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
    instance = await startInstance();
  });
  afterAll(async () => {
    for (const daemon of daemons.toReversed()) await daemon.stop();
    await instance?.stop();
    if (scratch !== undefined) await rm(scratch, { recursive: true });
  });

  const file = (name: string): string => join(scratch, name);
  const verifier = (...args: readonly string[]): Promise<Ran> =>
    run(join(tools, 'log'), ['-vkey', file('vkeys'), ...args]);

  /** Signs so often, has the log signed, and copies it. Resolves to what the last signature tells of its entry. */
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
    await cp(join(instance.directory, 'audit'), file(name), { recursive: true });
    return { leafIndex, size: Number(checkpoint.split('\n')[1]), checkpoint };
  }

  test('is verified whole by a Go program over golang.org/x/mod: tiles, entries, growth and a receipt', async () => {
    await grow('first', 20);
    // Beyond one full tile, and one full bundle.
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

  test('is refused by it when one byte of an entry is another', async () => {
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

  test('is cosigned by litewitness, at first and as it grows, and not when it says that it shrank', async () => {
    const { url, key } = await startWitness();
    const { size: first, checkpoint } = await grow('third', 1);
    await using auditor = await operator(instance, 'auditor');
    const cosigned = await submit(url, 0, [], checkpoint);
    expect(cosigned.status).toBe(200);
    expectCosignature(cosigned.body, checkpoint, key);

    const grown = await grow('fourth', 30);
    const { hashes } = await auditor.audit('GetProof', {
      fromSize: first,
      treeSize: grown.size,
      proof: 'fromSize',
    });
    const proof = hashes.map((hash) => Buffer.from(hash).toString('base64'));
    const again = await submit(url, first, proof, grown.checkpoint);
    expect(again.status).toBe(200);
    expectCosignature(again.body, grown.checkpoint, key);

    const stale = await submit(url, first, proof, grown.checkpoint);
    expect(stale).toMatchObject({ status: 409, body: `${grown.size}\n` });
    const altered = await submit(
      url,
      grown.size,
      [],
      grown.checkpoint.replace(/\n\d+\n/, `\n${grown.size + 1}\n`),
    );
    expect(altered.status).toBe(403);

    // A checkpoint with a cosignature is the same checkpoint, to the Go program and to ours.
    await writeFile(file('fourth/checkpoint'), grown.checkpoint + again.body);
    const said = await verifier('-directory', file('fourth'));
    expect(said).toMatchObject({ code: 0, stdout: expect.stringContaining(`entries ${grown.size}\n`) });
    const ours = ['audit', 'verify', '--directory', file('fourth'), '--verifier-key'];
    const [vkey = ''] = (await readFile(file('vkeys'), 'utf8')).split('\n');
    expect(await run(process.execPath, [MAIN, ...ours, vkey])).toMatchObject({ code: 0 });
  });

  test('is verified with either key alone while its key is being replaced', async () => {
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

  async function startWitness(): Promise<{ url: string; key: Buffer }> {
    const socket = file('agent.sock');
    const agent = await Daemon.start('ssh-agent', ['-D', '-a', socket], {
      isReady: async () => (await run('ssh-add', ['-l'], { env: { SSH_AUTH_SOCK: socket } })).code === 1,
    });
    daemons.push(agent);
    await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file('witness')]);
    await must('ssh-add', ['-q', file('witness')], { env: { SSH_AUTH_SOCK: socket } });
    const [vkey = ''] = (await readFile(file('vkeys'), 'utf8')).split('\n');
    const origin = vkey.slice(0, vkey.indexOf('+'));
    const witnessctl = (...args: readonly string[]): Promise<string> =>
      must(join(tools, 'witnessctl'), [
        args[0] ?? '',
        '-db',
        file('witness.db'),
        '-origin',
        origin,
        ...args.slice(1),
      ]);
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
    return { url, key: blob.subarray(-32) };
  }

  /** c2sp.org/tlog-witness, add-checkpoint. */
  async function submit(
    url: string,
    old: number,
    proof: readonly string[],
    checkpoint: string,
  ): Promise<{ status: number; body: string }> {
    const body = [`old ${old}`, ...proof, '', checkpoint].join('\n');
    const answer = await fetch(`${url}/add-checkpoint`, { method: 'POST', body });
    return { status: answer.status, body: await answer.text() };
  }
});

/** c2sp.org/tlog-cosignature, cosignature/v1: key hash, time and Ed25519 signature over time and checkpoint. */
function expectCosignature(line: string, checkpoint: string, key: Buffer): void {
  const [, name, encoded = ''] = /^— (\S+) (\S+)\n$/.exec(line) ?? [];
  expect(name).toBe(WITNESS);
  const bytes = Buffer.from(encoded, 'base64');
  const hash = createHash('sha256').update(`${WITNESS}\n\x04`).update(key).digest();
  expect(bytes.subarray(0, 4)).toEqual(hash.subarray(0, 4));
  const time = bytes.readBigUInt64BE(4);
  expect(Math.abs(Number(time) - Date.now() / 1000)).toBeLessThan(60);
  const text = checkpoint.slice(0, checkpoint.indexOf('\n\n') + 1);
  const spki = Buffer.concat([Buffer.from('302a300506032b6570032100', 'hex'), key]);
  const publicKey = createPublicKey({ key: spki, format: 'der', type: 'spki' });
  const signed = Buffer.from(`cosignature/v1\ntime ${time}\n${text}`);
  expect(verify(null, signed, publicKey, bytes.subarray(12))).toBe(true);
}
