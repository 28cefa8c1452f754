// @module-tag slow

/** Runs `init --production --own-ca`, the commands that it prints, and `lastmile ca`, on SoftHSM2. */

import { execFileSync } from 'node:child_process';
import { hash, X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { doctorTasks } from '../../../broker/cli/commands/doctor/tasks.ts';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { newKeyPem, renewalRequest } from '../../fakes/certificates/renewal-request.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { rawCall, rawClient } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { useSources } from '../../fakes/runner/test-build.ts';

useSources();

const ETC = "it's $(etc) #1";
const ADMINISTRATOR = 'spiffe://prod.example/human/alice';
const doctor = vi.spyOn(doctorTasks, 'doctor');
let cwd: string;
let init: string;
let steps: string;
let broker: RunningInstance | undefined;

const at = (name: string) => join(cwd, ETC, name);
const read = (name: string) => readFileSync(at(name), 'utf8');
const sh = (script: string) => execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8', stdio: 'pipe' });
const words = (line: string) => sh(`printf '%s\\n' ${line}`).trimEnd().split('\n');

async function attempt(line: string) {
  const env = { HOME: cwd, LASTMILE_INSTANCE: ETC, LASTMILE_CA_PASSPHRASE_FILE: 'passphrase' };
  const patience = /^(init|client|ca (issue|sign))/.test(line) ? '' : ' --timeout 60';
  return await runCommand(words(line + patience), { env, cwd });
}

async function run(line: string) {
  const { code, out, err } = await attempt(line);
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}

async function renew(options = '') {
  const certificates: { spiffeId: string; skipped?: string }[] = JSON.parse(
    await run(`ca renew --json ${options}`),
  ).certificates;
  return Object.fromEntries(
    certificates.map(({ spiffeId, skipped }) => [spiffeId.split('/').at(-1), skipped ?? 'renewed']),
  );
}

/** Renews the profile's certificate as its host would. */
async function renewItself(name: string) {
  const { certificate, key } = JSON.parse(read(`client/${name}.json`));
  const keyPem = newKeyPem();
  const { path, request, response } = unaryMethod('Attestation', 'RenewCertificate');
  const client = rawClient({ directory: at('') }, name, 'target', { dnsName: 'lastmile.internal' });
  const payload = request.encode(
    renewalRequest({ certificatePem: read(certificate), keyPem: read(key) }, keyPem),
  );
  const { ok, details } = await rawCall(client, path, payload).finally(() => client.close());
  expect(ok, details).toBeDefined();
  writeFileSync(at(certificate), response.decode(ok).certificate);
  writeFileSync(at(key), keyPem);
}

describe.runIf(process.getuid?.() === 0)(
  'a production broker set up with the bootstrap CA of `init --own-ca`',
  { timeout: 240_000 },
  () => {
    beforeAll(async () => {
      cwd = mkdtempSync(join(tmpdir(), 'lastmile-own-ca-'));
      sh(`chmod 755 .; mkdir -p tokens data backup/state; touch backup/manifest.json; ln -s data link
      echo "directories.tokendir = $PWD/tokens" >hsm.conf
      SOFTHSM2_CONF=hsm.conf softhsm2-util --init-token --free --label a --pin 123456 --so-pin 12345678
      chown -R 64010:64010 tokens; chmod 644 hsm.conf; umask 077
      echo 123456 >pin; echo 654321 >wrong; echo a long passphrase >passphrase`);
      const port = await freePorts();
      init = `init --production --own-ca --directory "${ETC.replace('$', '\\$')}" --data data --administrator ${ADMINISTRATOR} --listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1} --module /usr/lib/softhsm/libsofthsm2.so --label a --sessions 2 --env SOFTHSM2_CONF=${cwd}/hsm.conf --pin-file pin`;
    });
    afterAll(async () => {
      await broker?.stop();
      rmSync(cwd, { recursive: true, force: true });
    });

    it.each([
      ['--directory etc --ca-dir etc/ca', 'must be outside'],
      ['--ca-dir link/new/ca', 'must be outside'],
      ['--ca-dir backup/ca', 'must be outside'],
      ['--ca-passphrase-file data/passphrase', 'must be outside'],
      ['--ca-passphrase-file pin', 'at least 12'],
      ['--pin-file hsm.conf', 'chmod 600'],
      ['--pin-file ./absent', 'there is no file'],
      ['--profile nss', 'refused in production'],
      [`--administrator '${ADMINISTRATOR}"]'`, 'not a SPIFFE ID'],
    ])('`init` rejects %s before it sends the PIN to the token', async (options, message) => {
      expect(await attempt(`${init} ${options}`)).toMatchObject({
        code: 2,
        err: expect.stringContaining(message),
      });
      expect(doctor).not.toHaveBeenCalled();
    });

    it('stops at a wrong PIN, and leaves no configuration that would try it again', async () => {
      expect((await attempt(`${init} --pin-file wrong`)).err).toContain('login failed: rejected');
      expect(doctor).toHaveBeenCalledOnce();
      expect([at(''), join(cwd, 'lastmile-ca')].filter(existsSync)).toEqual([]);
    });

    it('`init` completes an interrupted setup, and changes nothing when run again', async () => {
      steps = await run(init);
      const kept = () =>
        ['lastmile.yaml', 'svid/svid.pem', 'client/operator_key.pem', '../lastmile-ca/ca.key'].map(read);
      const before = kept();
      expect(before[0]).toMatch(/create_key: Ed25519.*profile: "softhsm2"/s);
      for (const name of ['lastmile.yaml', 'policy.yaml', 'client/operator.pem']) rmSync(at(name));
      doctor.mockReturnValueOnce(doctor.mock.results.at(-1)!.value);
      await run(init);
      doctor.mockClear();
      expect(await run(init)).toContain('already set up');
      expect((await attempt(`${init} --label other`)).err).toMatch(/not applied: .*--label/);
      expect(doctor).not.toHaveBeenCalled();
      expect(kept()).toEqual(before);
    });

    it('renews an administrator’s expired certificate without a broker', async () => {
      const past = vi.spyOn(Date, 'now').mockReturnValue(Date.now() - 100 * 86_400_000);
      await run(`ca issue ${ADMINISTRATOR} --out operator.pem`).finally(() => past.mockRestore());
      sh('cp operator.pem expired.pem');
      for (const name of ['operator.pem', 'operator_key.pem'])
        renameSync(join(cwd, name), at(`client/${name}`));
      expect(await renew()).toEqual({ broker: 'renewed', alice: 'renewed' });
    });

    it('`ca sign` renews an expired certificate only with --allow-expired, and prints its SPIFFE ID', async () => {
      const sign = 'ca sign expired.pem --out revived.pem';
      expect(await attempt(sign)).toMatchObject({ code: 1, err: expect.stringContaining('--allow-expired') });
      expect(await attempt(`${sign} --allow-expired`)).toMatchObject({
        code: 0,
        err: expect.stringContaining(ADMINISTRATOR),
      });
    });

    it('the commands that `init` prints start the broker and produce a first signature', async () => {
      const [serve, ...others] = steps.match(/(?<=^ +lastmile ).*/gm)!;
      broker = await serveInstance({ parent: cwd, directory: at(''), args: words(serve) });
      for (const line of others) await run(line);
      expect(readFileSync(join(cwd, 'first.sig'))).toHaveLength(64);
    });

    it('`ca renew` skips certificates that have no access under the policy, are frozen, or were issued by another CA', async () => {
      for (const name of ['gone', 'leaked', 'foreign'])
        await run(`workload add ${name} --key orders/jwt --allow sign`);
      await run('workload remove gone');
      await run('client add bob --spiffe-id spiffe://prod.example/human/bob');
      await run(
        `freeze credential ${hash('sha256', new X509Certificate(read('client/leaked.pem')).raw)} --reason leaked`,
      );
      const id = new X509Certificate(read('client/foreign.pem')).subjectAltName!.slice('URI:'.length);
      writeFileSync(
        at('client/foreign.pem'),
        (await (await SvidIssuer.create('prod.example')).issue(id)).certificate,
      );
      const gone = read('client/gone.pem');
      expect(await renew()).toEqual({
        ...{ broker: 'renewed', alice: 'renewed', orders: 'renewed' },
        bob: 'the policy gives it no access',
        gone: 'it is frozen',
        leaked: 'it is frozen',
        foreign: 'this CA did not issue it',
      });
      expect(read('client/gone.pem')).toBe(gone);
    });

    it("`ca renew` leaves the broker's certificate unchanged if the policy denies the caller", async () => {
      const before = read('svid/svid.pem');
      expect((await attempt('ca renew --as bob')).err).toContain('POLICY_DENIED');
      expect(read('svid/svid.pem')).toBe(before);
    });

    it('adds people and workloads on a host that has the CA but no client/ directory', async () => {
      renameSync(at('client'), at('kept'));
      await run('client add erin --role auditors');
      await run('audit query --as erin');
      await run('workload add late --key orders/jwt --allow sign');
      await run(`client add operator --spiffe-id ${ADMINISTRATOR}`);
      await run('workload remove late');
      rmSync(at('client'), { recursive: true });
      renameSync(at('kept'), at('client'));
    });

    it("renews and issues certificates after the CA directory has been moved off the broker's host", async () => {
      renameSync(join(cwd, 'lastmile-ca'), join(cwd, 'away'));
      expect((await attempt('ca renew')).err).toContain('--export');
      await run('ca renew --export due.pem');
      await run('ca sign due.pem --out renewed.pem --days 200 --ca-dir away');
      expect((await attempt('ca renew --import due.pem')).err).toContain('no certificate was renewed');
      expect(await renew('--import renewed.pem')).toMatchObject({ broker: 'renewed', orders: 'renewed' });
      const { validToDate, subjectAltName } = new X509Certificate(read('client/orders.pem'));
      expect(Math.round((validToDate.getTime() - Date.now()) / 86_400_000)).toBe(200);
      await run('sign orders/jwt due.pem --out second.sig --as orders');

      sh('openssl req -new -newkey ed25519 -noenc -subj /CN=x -keyout own.key -out own.csr');
      const issue = `ca issue ${subjectAltName!.slice('URI:'.length)} --csr own.csr --out own.pem --ca-dir away`;
      await run(issue);
      expect((await attempt(issue)).err).toContain('already exists');
      await run(
        'sign orders/jwt due.pem --out third.sig --as orders --certificate own.pem --private-key own.key',
      );
    });

    // "Replace a leaked key" in docs/guides/rotate-credentials.md.
    it('gives a frozen administrator and a frozen workload new keys under the same names', async () => {
      const fingerprint = hash('sha256', new X509Certificate(read('client/operator.pem')).raw);
      await run(`freeze credential ${fingerprint} --reason leaked`);
      expect(await renew('--ca-dir away')).toMatchObject({ alice: 'it is frozen', leaked: 'it is frozen' });
      await run('ca renew operator leaked broker --new-key --ca-dir away');
      await run('config reload');
      await run('sign orders/jwt due.pem --out fourth.sig --as leaked');
    });

    // "Replace the bootstrap CA" in the same guide.
    it('replaces the CA in steps, and keeps the old root until a remote workload has moved', async () => {
      await run('workload add remote --key orders/jwt --allow sign --csr own.csr --ca-dir away');
      const sign = 'sign orders/jwt due.pem --as remote --private-key own.key';
      await run(sign);
      await run('freeze workload spiffe://prod.example/human/erin --reason left');
      rmSync(at('client/operator.json'));
      expect(await run('ca replace next --yes')).toContain('--until move');
      const retire = 'ca replace next --yes --until retire';
      expect((await attempt(retire)).err).toMatch(/last used it: .*remote at/);
      await run(sign);
      expect(await run(retire)).toContain('no longer trusts');
      await run(sign);
      expect((await attempt(`${sign} --certificate own.pem`)).err).toContain('SVID_UNTRUSTED');
    });

    it('moves a line of renewals to the next CA only with --move-renewals, and waits for it', async () => {
      const replace = 'ca replace third --yes';
      const sign = 'sign orders/jwt due.pem --as renewing';
      await run('workload add renewing --key orders/jwt --allow sign --ca-dir next');
      await run(`client add chief --spiffe-id ${ADMINISTRATOR} --ca-dir next`);
      await run('keys create lastmile/renewal-ca --purpose sign --algorithm ES256 --as chief');
      const id = new X509Certificate(read('client/renewing.pem')).subjectAltName.slice('URI:'.length);
      await editYaml({ directory: at('') }, (yaml) => yaml.set('renewal', { workloads: [id] }));
      await run('config reload --as chief');
      expect((await attempt(replace)).err).toContain('add --move-renewals');
      await renewItself('renewing');
      await run(sign);
      await run(`${replace} --move-renewals`);
      expect((await attempt(`${replace} --move-renewals --until move`)).err).toMatch(
        /depend on the old CA: .*renewing at/,
      );
      await renewItself('renewing');
      await run(sign);
      await run(`${replace} --until move`);
      await run('sign orders/jwt due.pem --as remote --private-key own.key');
      expect(await run(`${replace} --until retire`)).toContain('no longer trusts');
      await renewItself('renewing');
      await run(sign);
    });
  },
);
