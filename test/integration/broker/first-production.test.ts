// @module-tag slow

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { entryUrl, roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { MAIN, type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { wipe } from '../../fakes/instance/instance-tokens.ts';
import { freePort } from '../../fakes/network/free-port.ts';

/**
 * An operator with an HSM and a SPIFFE issuer follows the output of `lastmile init --production` to a first signature
 * and a signed log, then loses the token with the log key. SoftHSM2 stands in for the HSM.
 */

const ALICE = 'spiffe://prod.example/human/alice';
const FIRST = 'spiffe://prod.example/ns/default/sa/first';
const LOG_KEY = '--purpose sign --algorithm Ed25519';

let parent: string;
let etc: string;
let issuer: SvidIssuer;
let steps: string;
let broker: RunningInstance;

interface Outcome {
  readonly code: number | null;
  readonly out: string;
}

/** Runs a shell line and merges stdout and stderr. */
async function shell(line: string): Promise<Outcome> {
  const child = spawn('sh', ['-c', `lastmile() { "${process.execPath}" "${MAIN}" "$@"; }\n${line}`], {
    cwd: parent,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const said: Buffer[] = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => said.push(chunk));
  const [code] = (await once(child, 'close')) as [number | null];
  return { code, out: Buffer.concat(said).toString('utf8') };
}

async function done(line: string): Promise<string> {
  const { code, out } = await shell(line);
  if (code !== 0) throw new Error(`${line}\nended with ${code}:\n${out}`);
  return out;
}

/** The command or the file that a step names. */
function step(what: RegExp): string {
  const line = steps.split('\n').find((text) => what.test(text));
  if (line === undefined) throw new Error(`no step says ${what}:\n${steps}`);
  return line.trim();
}

/** Creates the token and returns its serial. */
async function initialiseToken(): Promise<string> {
  const owner = roleUsers({ uidBase: 64_000 }).worker(0)!;
  const directory = join(parent, 'tokens', 'a');
  for (const path of [directory, join(directory, 'objects')]) {
    await mkdir(path, { recursive: true });
    await chown(path, owner.uid, owner.gid);
  }
  await writeFile(
    join(directory, 'softhsm2.conf'),
    `directories.tokendir = ${directory}/objects\nobjectstore.backend = file\n`,
  );
  const child = spawn(process.execPath, [fileURLToPath(entryUrl('hsm-adapters/pkcs11/doctor/token-init'))], {
    env: { SOFTHSM2_CONF: join(directory, 'softhsm2.conf') },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const said: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => said.push(chunk));
  const pinFile = join(parent, 'pin');
  child.stdin.end(
    JSON.stringify({
      module: '/usr/lib/softhsm/libsofthsm2.so',
      label: 'payments',
      soPinFile: pinFile,
      pinFile,
      user: { ...owner, groups: [] },
    }),
  );
  const [code] = (await once(child, 'close')) as [number | null];
  expect(code).toBe(0);
  return (JSON.parse(Buffer.concat(said).toString('utf8')) as { serial: string }).serial;
}

async function issue(spiffeId: string, certificateFile: string, keyFile: string): Promise<void> {
  const { certificate, key } = await issuer.issue(spiffeId);
  await mkdir(dirname(certificateFile), { recursive: true });
  await writeFile(certificateFile, certificate, { mode: 0o600 });
  await writeFile(keyFile, key, { mode: 0o600 });
}

// Production's process isolation needs root. Each command is a process, which is slow on a busy machine.
const LIMIT = { timeout: 240_000 };
describe.runIf(process.getuid?.() === 0)(
  'setting up and running a production broker for the first time',
  LIMIT,
  () => {
    beforeAll(async () => {
      parent = await mkdtemp(join(tmpdir(), 'lastmile-production-'));
      // The worker's user must be able to reach the token.
      await chmod(parent, 0o755);
      etc = join(parent, 'etc');
      issuer = await SvidIssuer.create('prod.example');
      await writeFile(join(parent, 'pin'), '123456', { mode: 0o600 });
      await initialiseToken();
    });
    afterAll(async () => {
      await broker?.stop();
      await rm(parent, { recursive: true, force: true });
    });

    it('`init --production` writes a configuration and refuses to overwrite it', async () => {
      const init = [
        'lastmile init --production',
        `--directory ${etc} --administrator ${ALICE} --listen 127.0.0.1 --data ${parent}/data`,
        `--module /usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --label payments`,
        `--env SOFTHSM2_CONF=${parent}/tokens/a/softhsm2.conf --pin-file ${etc}/secrets/a.pin`,
        `--workloads-port ${await freePort()} --control-port ${await freePort()}`,
      ].join(' ');
      steps = await done(init);
      const written = await readFile(join(etc, 'lastmile.yaml'), 'utf8');
      expect(await shell(init.replace(ALICE, 'spiffe://prod.example/human/eve'))).toMatchObject({
        code: 1,
        out: expect.stringContaining('nothing was written'),
      });
      expect(await readFile(join(etc, 'lastmile.yaml'), 'utf8')).toBe(written);
    });

    it('the broker starts once the certificates, keys and PIN file that `init` lists are installed', async () => {
      await issue('spiffe://prod.example/lastmile/broker', step(/svid\.pem$/), step(/svid_key\.pem$/));
      await writeFile(step(/svid_bundle\.pem$/), issuer.certificate);
      await issue(ALICE, step(/operator\.pem$/), step(/operator_key\.pem$/));
      await done(step(/PIN-FILE/).replace('PIN-FILE', 'pin'));
      const [, ...args] = step(/lastmile serve/).split(' ');
      broker = await serveInstance({ parent, directory: etc, args });
    });

    it('reports an unsigned log, and signs all entries once the log key exists', async () => {
      const before = await shell(`lastmile audit verify --instance ${etc}`);
      expect(before).toMatchObject({
        code: 1,
        out: expect.stringContaining('KEY_UNUSABLE: the audit log has no signed checkpoint yet'),
      });
      expect(before.out).not.toContain('nothing is done');
      const create = step(/keys create lastmile\/log/);
      expect(await done(`lastmile status --instance ${etc}`)).toContain(create.split(' --instance')[0]);

      await done(create);
      await done(step(/audit verifier-key/));
      expect(await done(`lastmile status --instance ${etc}`)).not.toContain('the log is not signed');
      const verified = await done(step(/audit verify /));
      expect(verified).toMatch(/^checkpoint: +over \d+ entries, signature verified$/m);
      expect(verified).toMatch(/^result: +valid$/m);
    });

    it('lets a workload sign once the policy allows it', async () => {
      await done(step(/keys create first\/key/));
      const file = join(etc, 'policy.yaml');
      const policy = await readFile(file, 'utf8');
      const [head, example] = policy.split(/(?=^# rules:$)/m);
      await writeFile(file, `${head}${example!.replaceAll(/^# /gm, '')}`);
      expect(example).toContain(FIRST);
      await done(step(/policy check/));
      await done(`lastmile policy reload --instance ${etc}`);
      await issue(FIRST, join(parent, 'SVID.pem'), join(parent, 'SVID-KEY.pem'));
      await writeFile(join(parent, 'FILE'), 'the first');
      await done(step(/lastmile sign /));
      expect((await readFile(join(parent, 'FILE.sig'))).length).toBe(64);
      expect(await done(step(/audit verify /))).toMatch(/^result: +valid$/m);
    });

    it('reports that the log key was lost with its token, and keeps running', async () => {
      await done(`lastmile audit checkpoint --out kept --instance ${etc}`);
      expect(await broker.end()).toBe(0);
      await wipe({ directory: parent, token: 'a' });
      const serial = await initialiseToken();
      broker = await broker.serveAgain();
      await done(`lastmile tokens accept a=${serial} --reason 'the old one burnt' --instance ${etc}`);
      expect(await done(`lastmile status --instance ${etc}`)).toContain('the log is not signed any more');
      // Earlier checkpoints still verify.
      expect(await done(`lastmile audit verify --verifier-key @log.vkey --instance ${etc}`)).toContain(
        'nothing proves them yet',
      );
    });

    it('a new signing key continues the audit log after the old key is lost, and verification then needs a saved checkpoint', async () => {
      await done(`lastmile keys create lastmile/log ${LOG_KEY} --instance ${etc}`);
      await done(`lastmile audit verifier-key --out new.vkey --instance ${etc}`);
      const changed = await done(`lastmile audit list --operation log.key --json --instance ${etc}`);
      const [{ entry }] = (JSON.parse(changed) as { entries: [{ entry: { detail: object } }] }).entries;
      expect(entry.detail).toMatchObject({
        verifierKey: (await readFile(join(parent, 'new.vkey'), 'utf8')).trim(),
        before: { verifierKey: (await readFile(join(parent, 'log.vkey'), 'utf8')).trim() },
      });
      const verify = `lastmile audit verify --instance ${etc}`;
      const both = `${verify} --verifier-key @new.vkey --earlier-key @log.vkey`;
      expect(await done(`${both} --checkpoint kept`)).toMatch(/^extends: +kept, over \d+ entries$/m);
      expect((await shell(both)).code).toBe(4);
      expect((await shell(`${verify} --verifier-key @log.vkey`)).code).toBe(4);

      expect(await broker.end()).toBe(0);
      broker = await broker.serveAgain();
      expect(await done(`${both} --checkpoint kept`)).toMatch(/^result: +valid$/m);
    });
  },
);
