/** Runs docs/integrations/kubernetes.md with a real kube-apiserver and etcd, through a rotation of both keys. */

import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createLocalJWKSet, decodeProtectedHeader, jwtVerify } from 'jose';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { MICROMAMBA } from './conda.ts';
import { type ControlPlane, configureControlPlane } from './control-plane.ts';
import { counterpart } from './support.ts';

const SECRETS = '/api/v1/namespaces/default/secrets';
const PATIENTLY = { timeout: 240_000, interval: 250 };

counterpart(
  'kube-apiserver encrypting secrets and signing service account tokens through the Lastmile agent',
  [MICROMAMBA],
  () => {
    let instance: RunningInstance;
    let guide: Guide;
    let cwd: string;
    let plane: ControlPlane;
    let env: Record<string, string>;
    let apiserver: ChildProcess;
    let apiserverCommand: string;
    let logs = '';
    const children: ChildProcess[] = [];
    const tokens: string[] = [];
    const secrets: string[] = [];

    function start(command: string): ChildProcess {
      const child = spawn('bash', ['-c', `exec ${command}`], { cwd, env });
      child.stdout.resume();
      child.stderr.on('data', (chunk) => (logs += chunk));
      children.push(child);
      return child;
    }

    async function kill(child: ChildProcess): Promise<void> {
      if (child.kill('SIGKILL')) await once(child, 'close');
    }

    const api = (path: string, body?: object) => plane.api(path, body);

    async function startApiserver(): Promise<void> {
      apiserver = start(apiserverCommand);
      while (!(await plane.isReady())) {
        if (apiserver.exitCode !== null) throw new Error(`kube-apiserver exited:\n${logs.slice(-3000)}`);
        await delay(250);
      }
    }

    async function sh(command: string): Promise<string> {
      const { code, printed } = await guide.run(command);
      expect(code, printed).toBe(0);
      return printed;
    }

    const stored = (name: string) => sh(`etcdctl get /registry/secrets/default/${name}`);
    const published = async () => (await api('/openid/v1/jwks')).keys.map(({ kid }: { kid: string }) => kid);
    const kidOf = (token: string) => decodeProtectedHeader(token).kid;
    const issue = async (expirationSeconds = 7200) =>
      (await api('/api/v1/namespaces/default/serviceaccounts/app/token', { spec: { expirationSeconds } }))
        .status.token;
    const isAccepted = async (token: string) =>
      (await api('/apis/authentication.k8s.io/v1/tokenreviews', { spec: { token } })).status.authenticated ===
      true;

    async function expectUsable(token: string, name: string): Promise<void> {
      expect(await isAccepted(token)).toBe(true);
      expect(atob((await api(`${SECRETS}/${name}`)).data.value)).toBe(`plaintext of ${name}`);
    }

    /** Creates a token and a Secret, and uses them and the first ones. */
    async function work(): Promise<void> {
      const [token, name] = [await issue(), `s-${randomBytes(6).toString('hex')}`];
      await api(SECRETS, { metadata: { name }, stringData: { value: `plaintext of ${name}` } });
      tokens.push(token);
      secrets.push(name);
      for (const at of [0, -1]) await expectUsable(tokens.at(at)!, secrets.at(at)!);
    }

    beforeAll(async () => {
      instance = await startInstance();
      cwd = dirname(instance.directory);
      symlinkSync(instance.directory, join(cwd, '.lastmile'));
      plane = await configureControlPlane(cwd);
      env = { ...plane.env, PATH: pathWithAgent(plane.bin), HOME: cwd };
      start(plane.etcdCommand);
      guide = new Guide('docs/integrations/kubernetes.md', {
        cwd,
        env,
        fill: { '/run/lastmile': cwd, '/etc/kubernetes': cwd },
        instead: {
          'lastmile-agent ': async (command) => {
            start(command);
            await vi.waitFor(() => expect(logs).toContain('lastmile-agent: listening on'), PATIENTLY);
          },
          'kube-apiserver ': (command) => {
            apiserverCommand = `${command} ${plane.apiserverFlags}`;
            return startApiserver();
          },
        },
      });
      await guide.follow('Create the keys');
      await guide.next('Start the agent');
      writeFileSync(join(cwd, 'encryption.yaml'), guide.take('Start the agent'));
      await guide.next('Start the agent');
    });

    afterAll(async () => {
      await Promise.all(children.map(kill));
      await instance?.stop();
    });

    test('stores Secrets encrypted, issues tokens that jose verifies, and refuses another audience', async () => {
      await guide.follow('Check it');
      await work();
      const record = await stored('database');
      expect(record).toContain('cluster/secrets@1');
      expect(record).not.toContain('correct-horse');
      const { payload } = await jwtVerify(tokens[0]!, createLocalJWKSet(await api('/openid/v1/jwks')));
      expect(payload.sub).toBe('system:serviceaccount:default:app');
      expect(logs).toContain('sign a token with cluster/tokens: POLICY_DENIED');
    });

    test('rotates the token-signing and Secret-encryption keys under load with no failed TokenReview and no unreadable Secret', async () => {
      let isRotated = false;
      const load = (async () => {
        for (; !isRotated; await delay(500)) await work();
      })();
      const rotate = async () => {
        await guide.next('Rotate');
        await expect.poll(published, PATIENTLY).toHaveLength(4);
        expect(new Set(tokens.map(kidOf)).size).toBe(1);
        await sh("lastmile keys activate cluster/tokens@2 --reason 'the API server has it'");
        await sh("lastmile keys deactivate cluster/tokens@1 --reason 'replaced'");
        await expect.poll(() => new Set(tokens.map(kidOf)).size, PATIENTLY).toBe(2);
        // A health check makes kube-apiserver call Status sooner than its poll each minute.
        const newest = () => api('/healthz/kms-providers').then(() => stored(secrets.at(-1)!));
        await expect.poll(newest, { ...PATIENTLY, interval: 1000 }).toContain('cluster/secrets@2');
      };
      await Promise.all([load, rotate().finally(() => (isRotated = true))]);
    });

    test('a restarted kube-apiserver reads the Secrets and accepts the service account tokens from before a key rotation', async () => {
      await sh("lastmile keys deactivate cluster/secrets@1 --reason 'replaced'");
      await kill(apiserver);
      await startApiserver();
      expect(await stored(secrets[0]!)).toContain('cluster/secrets@1');
      for (const [at, token] of tokens.entries()) await expectUsable(token, secrets[at]!);
      await guide.next('Rotate');
      const records = await sh('etcdctl get --prefix /registry/secrets/');
      expect(records.match(/cluster\/secrets@\d/g)).toEqual(
        Array(secrets.length + 1).fill('cluster/secrets@2'),
      );
      expect(records).not.toContain('plaintext of');
      expect(guide.without('Move a running cluster').left()).toEqual([]);
    });

    test('refuses a token whose lifetime exceeds the rule’s maximum', async () => {
      await sh("sed -i 's/maxLifetime: 24h/maxLifetime: 1h/' .lastmile/policy.yaml");
      await sh('lastmile policy reload');
      await expect(issue(7200)).rejects.toThrow('PermissionDenied');
      expect(await isAccepted(await issue(3600))).toBe(true);
    });

    test('rejects service account tokens signed by a key version that is marked as compromised', async () => {
      await sh("lastmile keys compromise cluster/tokens@1 --reason 'stolen'");
      await expect.poll(published, PATIENTLY).toEqual([kidOf(tokens.at(-1)!), expect.any(String)]);
      await expect.poll(() => isAccepted(tokens[0]!), PATIENTLY).toBe(false);
      expect(await isAccepted(tokens.at(-1)!)).toBe(true);
    });

    test('while the broker is down, kube-apiserver still accepts service account tokens but fails its KMS health check', async () => {
      const token = await issue(3600);
      await instance.end();
      expect(await isAccepted(token)).toBe(true);
      await expect.poll(() => api('/healthz/kms-providers').catch(() => 'failed'), PATIENTLY).toBe('failed');
      await expect.poll(() => logs, PATIENTLY).toContain('KMS is unhealthy: BROKER_UNREACHABLE');
    });
  },
);
