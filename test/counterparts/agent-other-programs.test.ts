// @module-tag slow

/** Runs the manual's lines for Vault's auto-unseal, OpenTofu's state encryption, jsign and attestable keys. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { expectRefusals, OTHER_SIGNER } from '../fakes/commands/forgeries.ts';
import { Guide, type Reader } from '../fakes/commands/guide.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { freePort, freePorts } from '../fakes/network/free-port.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { built, counterpart, MAVEN, must } from './support.ts';
import { windowsExecutable } from './unsigned-files.ts';
import { VAULT_OFFLINE } from './vault.ts';

const OSSLSIGNCODE = { what: 'osslsigncode', from: 'bash deploy/bootstrap.sh --all --tools' };

counterpart('Vault, OpenTofu and jsign through lastmile-agent', [MICROMAMBA, MAVEN, OSSLSIGNCODE], () => {
  let instance: RunningInstance;
  beforeAll(async () => {
    instance = await startInstance();
  });
  afterAll(() => instance?.stop());

  /** Opens a page in a new folder, which is also HOME. */
  function open(page: string, variables: Record<string, string> = {}, fill: Reader['fill'] = {}) {
    const cwd = mkdtempSync(join(dirname(instance.directory), 'work-'));
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
    const env = { PATH: pathWithAgent(), HOME: cwd, ...variables };
    const guide = new Guide(`docs/integrations/${page}.md`, { cwd, env, fill });
    const sh = async (command: string) => {
      const { code, printed } = await guide.run(command);
      expect(code, `${command}\n${printed}`).toBe(0);
      return printed;
    };
    return { guide, sh, cwd, env };
  }

  /** Resolves once the service has printed `ready`. */
  async function startService(command: string, ready: string, { cwd, env }) {
    const child = spawn('bash', ['-c', `exec env ${command}`], { cwd, env });
    const closed = once(child, 'close');
    const stop = async () => {
      child.kill();
      await closed;
    };
    onTestFinished(stop);
    let log = '';
    await new Promise<void>((resolve, reject) => {
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (chunk) => {
          log += chunk;
          if (log.includes(ready)) resolve();
        });
      closed.then(() => reject(new Error(`${command} exited:\n${log}`)), reject);
    });
    return { stop, log: () => log };
  }

  /** Returns the name of the version that was active. */
  async function rotate(sh: (command: string) => Promise<string>, key: string) {
    const versions = JSON.parse(await sh(`lastmile keys show ${key} --json`));
    await sh(`lastmile keys prepare ${key} --reason test`);
    await sh(`lastmile keys activate ${key}@${versions.length + 1} --reason test`);
    return `${key}@${versions.length}`;
  }

  it('Vault unseals itself after a rotation and restarts, and then needs only the new version', async () => {
    const PATH = pathWithAgent(await condaBin('vault=2.0.1'));
    const address = `127.0.0.1:${await freePorts()}`;
    const page = open('vault-clients', { ...VAULT_OFFLINE, PATH }, { 8210: String(await freePort()) });
    const { guide, sh, cwd } = page;
    writeFileSync(
      join(cwd, 'vault.hcl'),
      `disable_mlock = true\napi_addr = "http://${address}"\nstorage "file" { path = "data" }
      listener "tcp" {\naddress = "${address}"\ntls_disable = true\n}\n${guide.take('Auto-unseal')}\n`,
    );
    const [agentCommand, vaultCommand] = guide.take('Auto-unseal').split('\n');
    async function start(ready: string) {
      const agent = await startService(agentCommand, 'listening on', page);
      const server = await startService(vaultCommand, ready, page);
      return async () => {
        await server.stop();
        await agent.stop();
        expect(agent.log()).not.toContain('renew-self');
      };
    }
    const vault = (line: string) => sh(`VAULT_ADDR=http://${address} vault ${line}`);

    let stop = await start('Vault server started');
    const { root_token } = JSON.parse(await vault('operator init -format=json'));
    await sh(`VAULT_TOKEN=${root_token}`);
    await expect.poll(() => vault('write cubbyhole/order number=4711')).toContain('Success');
    const old = await rotate(sh, 'payments/data');
    await stop();
    stop = await start('unsealed with stored key');
    await sh(`lastmile keys suspend ${old} --reason test`);
    await stop();
    stop = await start('unsealed with stored key');
    expect(await vault('read -field=number cubbyhole/order')).toBe('4711');
    await stop();
  });

  it('OpenTofu encrypts its state, and moves it to a new version when it changes', async () => {
    const PATH = pathWithAgent(await condaBin('opentofu=1.11.5'));
    // The built-in resource needs no provider, and so no registry.
    const offline = {
      CHECKPOINT_DISABLE: '1',
      OTEL_TRACES_EXPORTER: 'none',
      AWS_EC2_METADATA_DISABLED: 'true',
    };
    const { guide, sh, cwd } = open('vault-clients', {
      ...offline,
      PATH,
      TF_CLI_ARGS_apply: '-auto-approve',
    });
    writeFileSync(join(cwd, 'encryption.tf'), guide.take('Encrypt OpenTofu'));
    const command = guide.take('Encrypt OpenTofu');
    const apply = (secret: string) => {
      writeFileSync(join(cwd, 'main.tf'), `resource "terraform_data" "secret" { input = "${secret}" }`);
      return sh(command);
    };
    expect(await apply('first secret')).toContain('1 added');
    const state = readFileSync(join(cwd, 'terraform.tfstate'), 'utf8');
    expect(state).toContain('encrypted_data');
    expect(state).not.toContain('first secret');
    const old = await rotate(sh, 'payments/data');
    expect(await apply('second secret')).toContain('1 changed');
    await sh(`lastmile keys suspend ${old} --reason test`);
    expect(await apply('second secret')).toContain('No changes');
  });

  it('jsign creates an Authenticode signature that osslsigncode verifies', async () => {
    const place = await built('jsign', [fileURLToPath(import.meta.url)], async (folder) => {
      const copy = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy';
      const options = ['-Dartifact=net.jsign:jsign:7.1', `-DoutputDirectory=${folder}`];
      await must('mvn', ['--quiet', '--batch-mode', '-C', copy, ...options], { cwd: folder });
    });
    const { guide, sh, cwd, env } = open('pkcs11-setup');
    await guide.only('1.', '2.', '3.').follow();
    await sh(new Guide('docs/integrations/code-signing.md', { cwd }).take('jarsigner').split('\n')[0]);
    symlinkSync(join(place, 'jsign-7.1.jar'), join(cwd, 'jsign.jar'));
    writeFileSync(join(cwd, 'app.exe'), windowsExecutable());
    writeFileSync(join(cwd, 'unsigned.exe'), windowsExecutable());
    const signing = new Guide('docs/integrations/code-signing.md', { cwd, env });
    expect(await signing.follow('jsign')).toContain('Signature verification: ok');
    await sh(OTHER_SIGNER);
    const forgeries = [
      'printf X | dd of=app.exe bs=1 seek=520 conv=notrunc',
      'cp unsigned.exe app.exe',
      'rm app.exe && osslsigncode sign -certs other.pem -key other.key -in unsigned.exe -out app.exe',
    ];
    await expectRefusals(signing, 'osslsigncode verify', 'app.exe', forgeries);
  });

  it('a key for attestation stays on one token across a rotation', async () => {
    const { guide, sh } = open('code-signing');
    await guide.follow('Key attestation');
    await sh('lastmile keys rotate billing/attested --overlap 0s --no-wait --reason test');
    const tokens = async () => {
      const versions = JSON.parse(await sh('lastmile keys show billing/attested --json'));
      return versions.map(({ replicas }) => replicas.map(({ token }) => token));
    };
    await expect.poll(tokens).toEqual([['a'], ['a']]);
  });
});
