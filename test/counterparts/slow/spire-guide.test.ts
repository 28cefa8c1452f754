/** Runs the second half of docs/guides/use-spire.md, as written, against real SPIRE and a real broker. */

import { createHash, verify } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { counterpart, GCC, GO } from '../support.ts';
import { buildSigner, buildSpire, IDENTITIES, Spire } from './spire.ts';

const PAGE = 'docs/guides/use-spire.md';
const MESSAGE = 'a file to sign\n';
/** The agent fetches its entries every five seconds. */
const SYNC = { interval: 1000, timeout: 120_000 };
const sha256 = (path) => createHash('sha256').update(readFileSync(path)).digest('hex');

counterpart(
  'identifying a workload by the hash of its executable, with a real SPIRE server and agent',
  [GO, GCC],
  () => {
    let spire: Spire;
    let instance: RunningInstance;
    let guide: Guide;
    let cwd: string;
    let socket: string;
    let target: string;

    beforeAll(async () => {
      const programs = await buildSpire();
      spire = await Spire.start(programs, new Guide(PAGE, { cwd: '.' }).take('1. Enable'));
      socket = await spire.admit(roleUsers({}).workloadApi?.uid, IDENTITIES.broker);
      instance = await startInstance();
      await instance.end();
      cwd = dirname(instance.directory);
      symlinkSync(instance.directory, join(cwd, '.lastmile'));
      writeFileSync(join(cwd, 'README.md'), MESSAGE);
      copyFileSync(await buildSigner(), join(cwd, 'signer'));
      mkdirSync(join(cwd, 'bin'));
      writeFileSync(
        join(cwd, 'bin/spire-server'),
        `#!/bin/sh\nexec '${programs}/spire-server' "$@" -socketPath '${spire.serverSocket}'\n`,
        { mode: 0o755 },
      );
      const env = { PATH: join(cwd, 'bin') + delimiter + process.env.PATH, SPIFFE_ENDPOINT_SOCKET: socket };
      const fill = {
        'spiffe://example.org/myagent': await spire.agentId(),
        'unix:///tmp/spire-agent/public/api.sock': socket,
      };

      // The guide's prerequisite. Spire.start has created its entries, and the profiles need the new ports.
      const serve = async () => {
        instance = await instance.serveAgain();
      };
      const before = new Guide(PAGE, {
        cwd,
        fill,
        instead: { 'lastmile serve': serve },
      });
      const profiles = before.take('2. Change the client profiles');
      await before.next('3. Change the broker');
      target = `127.0.0.1:${instance.workloadsPort}`;
      await before.run(
        profiles.replace('127.0.0.1:7443', target).replace(':7444', `:${instance.controlPort}`),
      );

      guide = new Guide(PAGE, { cwd, env, fill: { ...fill, '127.0.0.1:7443': target } });
      guide.only('Require an executable');
      guide.take('1. Enable');
    });

    afterAll(async () => {
      await instance?.stop();
      await spire?.stop();
    });

    const sign = async (program, id = '$SIGNER_ID') =>
      (await guide.run(`./${program} ${target} ${id} releases/firmware < README.md`)).printed;

    test('lets the executable registered in SPIRE sign only after a policy rule allows its SPIFFE ID', async () => {
      await guide.follow('2. Register');
      await expect.poll(() => sign('signer'), SYNC).toContain('code = PermissionDenied');
      await guide.follow('3. Allow');
      const { printed } = await guide.run('lastmile keys show releases/firmware --json');
      const key = JSON.parse(/"-----BEGIN PUBLIC KEY-----.*?"/.exec(printed)[0]);
      const signature = readFileSync(join(cwd, 'readme.sig'));
      expect(verify('sha256', Buffer.from(MESSAGE), { key, dsaEncoding: 'ieee-p1363' }, signature)).toBe(
        true,
      );
    });

    test('a modified executable cannot sign, even with another SPIFFE ID that SPIRE issues to it', async () => {
      await guide.follow('4. Check');
      expect(await sign('changed', IDENTITIES.payments)).toContain('code = PermissionDenied');
      const denials = `lastmile audit query --decision deny --workload ${IDENTITIES.payments}`;
      await expect.poll(async () => (await guide.run(denials)).printed).toContain('POLICY_DENIED');
    });

    test('SPIRE identifies the executable by its content, so a renamed copy signs and a replacement at the same path does not', async () => {
      await guide.run('mv signer original && cp changed signer');
      expect(await sign('signer')).toContain('SPIRE issued no SVID');
      expect(await sign('original')).not.toMatch(/SPIRE issued|rpc error/);
      await guide.run('mv original signer');
    });

    test("the audit log identifies the signing executable by hash, and SPIRE issues it no SVID after the guide's revocation step", async () => {
      const id = `spiffe://example.org/signer/sha256/${sha256(join(cwd, 'signer'))}`;
      expect(await guide.next('5. Audit')).toMatch(new RegExp(`${id}\\s+releases/firmware\\s+2\\b`));
      await guide.next('5. Audit');
      await expect.poll(() => sign('signer'), SYNC).toContain('SPIRE issued no SVID');
    });

    test('SPIRE gives the same SPIFFE ID to any Node.js script if the registration entry selects on the hash of the node binary', async () => {
      const spiffeId = 'spiffe://example.org/any-script';
      const entry = ['-parentID', await spire.agentId(), '-spiffeID', spiffeId];
      await spire.server('entry', 'create', ...entry, '-selector', `unix:sha256:${sha256(process.execPath)}`);
      const profile = { target, brokerId: IDENTITIES.broker, workloadApi: socket, spiffeId };
      writeFileSync(join(instance.directory, 'client/script.json'), JSON.stringify(profile));
      // The pipe makes the command a process of its own.
      const show = async () => (await guide.run('lastmile identity show --as script | cat')).code;
      await expect.poll(show, SYNC).toBe(0);
      await using client = await connect({
        target,
        brokerId: IDENTITIES.broker,
        svid: { workloadApi: socket, spiffeId },
      });
      expect((await client.identity()).spiffeId).toBe(spiffeId);
    });

    test('these tests run every code block of the guide except the Kubernetes and Docker examples', () => {
      expect(guide.take('Kubernetes')).toContain('k8s:container-image:');
      expect(guide.take('Docker')).toContain('docker:image_id:');
      expect(guide.left()).toEqual([]);
    });
  },
);
