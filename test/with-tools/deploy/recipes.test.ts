// @module-tag slow

/**
 * Root follows the manual's recipes that create a file for the broker, in both isolation modes and with the umask 077.
 * The tests of one mode build on each other.
 */

import { generateKeyPairSync } from 'node:crypto';
import { appendFileSync, chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Filling, Guide } from '../../fakes/commands/guide.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { done, IS_ROOT, PATH, put, type Started, start } from './own-root.ts';
import { commandsOf } from './printed-steps.ts';
import { REPOSITORY } from './releases.ts';

const LIMIT = { timeout: 300_000 };

describe.runIf(IS_ROOT).each([
  ['as root', '', 64_010],
  ['with --user', '--user 10001', 10_001],
])('a broker that runs %s (needs root)', LIMIT, (_, option, tokenOwner) => {
  let parent: string;
  let serveLine: string;
  let broker: Started | undefined;
  const at = (path: string): string => join(parent, path);
  const env = () => ({
    PATH: `${at('bin')}:${PATH}`,
    LC_ALL: 'C.UTF-8',
    NODE_COMPILE_CACHE: at('compiled'),
    LASTMILE_INSTANCE: at('etc'),
    LASTMILE_CA_DIR: at('ca'),
    LASTMILE_CA_PASSPHRASE_FILE: at('passphrase'),
  });
  const sh = (lines: string, cwd = parent): Promise<string> =>
    done(['bash', '-euc', `umask 077\n${lines}`], env(), cwd);

  async function serve(): Promise<void> {
    broker = start(['sh', '-c', `exec ${serveLine}`], env(), parent);
    await broker.says(/^{"serving":/m);
  }
  async function stop(): Promise<void> {
    broker?.child.kill();
    await broker?.ended;
  }

  function page(name: string, fill: Filling = {}, cwd = parent): Guide {
    return new Guide(`docs/${name}.md`, {
      cwd,
      fill: { '/etc/lastmile': at('etc'), '/var/lib/lastmile': at('data'), ...fill },
      instead: { 'systemctl stop': stop, 'systemctl start': serve, '': (line) => sh(line, cwd) },
    });
  }
  function editConfig(from: RegExp, to: string): void {
    const file = at('etc/lastmile.yaml');
    writeFileSync(file, readFileSync(file, 'utf8').replace(from, to));
  }

  beforeAll(async () => {
    parent = mkdtempSync(join(tmpdir(), 'lastmile-recipes-'));
    chmodSync(parent, 0o755);
    put(at('bin/lastmile'), `#!/bin/sh\nexec '${process.execPath}' '${MAIN}' "$@"\n`, 0o755);
    put(at('passphrase'), 'the passphrase of the test', 0o600);
    put(at('pin'), '123456', 0o600);
    put(at('tokens/softhsm2.conf'), `directories.tokendir = ${at('tokens')}\n`);
    const module = `SOFTHSM2_CONF=${at('tokens/softhsm2.conf')}`;
    const steps =
      await sh(`${module} softhsm2-util --init-token --free --label a --pin 123456 --so-pin 123456 >/dev/null
      chown -R ${tokenOwner} tokens
      lastmile init --production --own-ca ${option} --administrator spiffe://example.org/human/alice --directory etc --data data \
        --module /usr/lib/softhsm/libsofthsm2.so --profile softhsm2 --label a --pin-file pin --env ${module} \
        --listen 127.0.0.1 --workloads-port ${await freePort()} --control-port ${await freePort()}`);
    const commands = commandsOf(steps, 1);
    serveLine = commands.at(-1)!;
    await sh(commands.slice(0, -1).join('\n'));
    await serve();
  }, LIMIT.timeout);
  afterAll(async () => {
    await stop();
    rmSync(parent, { recursive: true });
  });

  test('takes the policy of the Ansible example', async () => {
    const variables = {
      lastmile_instance: at('etc'),
      lastmile_ca_dir: at('ca'),
      lastmile_ca_passphrase_file: at('passphrase'),
    };
    put(at('variables.json'), JSON.stringify(variables));
    put(
      at('inventory'),
      '[lastmile]\nlocalhost ansible_connection=local ansible_become=false ansible_python_interpreter=/usr/bin/python3\n',
    );
    const playbook = join(REPOSITORY, 'deploy/examples/ansible/playbook.yaml');
    // Ansible refuses the non-blocking streams that Node gives its children.
    const output =
      await sh(`HOME=$PWD ANSIBLE_REMOTE_TEMP=$PWD/staging ansible-playbook --inventory inventory \
      ${playbook} --extra-vars @variables.json </dev/null 2>&1 | cat`);
    expect(output).toMatch(/changed=4 .*failed=0/);
  });

  test('takes a webhook’s secret', async () => {
    const guide = page('guides/webhooks', { 'hooks.example.org': '127.0.0.1:1' }, at('etc'));
    await guide.next('Add a destination');
    appendFileSync(at('etc/lastmile.yaml'), `${guide.take('Add a destination')}\n`);
    expect(await guide.next('Add a destination')).toContain('courier');
  });

  test('takes a TPM manufacturer’s root', async () => {
    await sh('cp etc/svid/svid_bundle.pem manufacturer.pem');
    expect(await page('guides/attest-a-tpm').next('1. Trust')).toContain('attestation');
  });

  test('takes the public keys of a Kubernetes cluster', async () => {
    const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });
    put(at('bin/kubectl'), `#!/bin/sh\necho '${JSON.stringify({ keys: [key] })}'\n`, 0o755);
    await page('guides/workload-identity').next('Kubernetes');
    expect(await sh('lastmile config check')).toMatch(/^valid/);
  });

  test('takes an edited copy of its configuration', async () => {
    const guide = page('guides/configuration-management');
    await guide.next('Check the change');
    await sh(`echo 'limits: { max_connections: 77 }' >>etc/lastmile.new.yaml`);
    await guide.next('Check the change');
    expect(await guide.next('Apply it')).toContain('limits');
  });

  test('changes to a PIN in a new directory', async () => {
    const guide = page('guides/move-from-a-shared-pin');
    await guide.next('6. Change the PIN');
    editConfig(/^ {4}pin: .*$/m, `$&\n${guide.take('6. Change the PIN')}`);
    await guide.next('6. Change the PIN');
    await sh('cp -p etc/secrets/token-a.next-pin etc/secrets/token-a.pin');
    editConfig(/^ {4}pin: .*\n.*next_pin.*$/m, '    pin: { file: secrets/token-a.pin }');
    expect(await sh('lastmile config reload')).toContain('tokens');
  });

  test('logs in with a PIN that replaces its file', async () => {
    await sh('cp etc/secrets/token-a.pin a.pin; cp a.pin b.pin; lastmile tokens hold a --reason test');
    await page('runbooks/pin-changed').next('3. Install');
    expect(await sh('lastmile tokens release a --use pin --reason test')).toContain('is correct');
  });

  test('unseals a PIN that was sealed elsewhere', async () => {
    const memory = mkdtempSync('/dev/shm/lastmile-recipes-');
    onTestFinished(() => rmSync(memory, { recursive: true }));
    chmodSync(memory, 0o755);
    const fill: Record<string, string> = { '/run/lastmile-pins': join(memory, 'pins') };
    for (const n of [1, 2, 3]) {
      fill[`AGE_KEY_${n}`] = (
        await sh(`age-keygen -o c${n}.key 2>/dev/null; age-keygen -y c${n}.key`)
      ).trim();
    }
    const guide = page('guides/pin-custody', fill);
    await guide.next('Seal a new PIN');
    await sh('mkdir etc/sealed-1; cp sealed-1/pin.sealed etc/sealed-1');
    editConfig(/^ {4}pin: .*$/m, `$&\n    ${guide.take('Seal a new PIN')}`);
    if (option !== '') {
      const unseal = () => page('guides/pin-custody', fill).next('Unseal');
      await expect(unseal()).rejects.toThrow('pin.sealed: run `lastmile config share`');
      await sh('lastmile config share');
      const refusal = await unseal().catch(String);
      await sh(/`(install -d .*?)`/.exec(refusal)?.[1] ?? 'false');
    }
    await guide.next('Unseal');
    expect(await sh('lastmile config reload')).toContain('next_pin');
  });

  test('starts a new log in a new directory', async () => {
    await sh('cp etc/policy.yaml policy.new.yaml; lastmile audit checkpoint --newest --out old.checkpoint');
    const guide = page('runbooks/approver-keys-lost');
    await guide.next('B. Start');
    editConfig(/^( {2}directory: .*audit)/m, '$1-2');
    editConfig(/^ {2}origin: .*/m, '  origin: example.org/lastmile/2');
    guide.take('B. Start');
    // This broker has no `governance`, so its output differs from the page's.
    for (const line of guide.take('B. Start').split('\n')) await guide.run(line);
    expect(await sh('lastmile audit verifier-key')).toContain('example.org/lastmile/2');
  });
});
