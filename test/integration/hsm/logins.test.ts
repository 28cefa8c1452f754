/** Runs one production broker without a login, with slow key generation, and as Luna's Crypto User. */

import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { connectControl } from '../../../broker/client/control-client.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { VENDORS, VendorModule } from '../../fakes/vendor-module.ts';
import { createToken } from '../../fakes/vendor-token.ts';

const PIN = '123456';
const ADMINISTRATOR = 'spiffe://prod.example/human/operator';
const ES256 = '--purpose sign --algorithm ES256';

// Only root can run a production broker.
describe.runIf(process.getuid?.() === 0)('token logins', () => {
  let parent: string;
  let module: VendorModule;
  let broker: RunningInstance | undefined;
  let init: string;
  const at = (name: string): string => join(parent, name);
  const attempt = (line: string) =>
    runCommand(line.split(' '), { env: { LASTMILE_INSTANCE: at('etc') }, cwd: parent });

  async function run(line: string): Promise<string> {
    const { code, out, err } = await attempt(line);
    expect(code, `${line}\n${out}${err}`).toBe(0);
    return out;
  }

  async function restart(token: object): Promise<void> {
    await broker?.end();
    const file = at('etc/lastmile.yaml');
    const config = parse(readFileSync(file, 'utf8'));
    Object.assign(config.tokens[0], token);
    writeFileSync(file, stringify({ ...config, limits: { max_deadline: '4s' } }));
    broker = await serveInstance({ parent, directory: at('etc'), args: ['serve', '--config', file] });
  }

  beforeAll(async () => {
    parent = mkdtempSync(join(tmpdir(), 'lastmile-logins-'));
    chmodSync(parent, 0o755);
    for (const name of ['pin', 'user-pin']) writeFileSync(at(name), PIN, { mode: 0o600 });
    const owner = roleUsers({ uidBase: 64_000 }).worker(0)!;
    const SOFTHSM2_CONF = createToken(at('token'), { label: 'a', pin: PIN, owner, keys: [] });
    module = new VendorModule(MODULE, VENDORS.luna);
    const environment = Object.entries({ SOFTHSM2_CONF, ...module.environment }).map(
      ([name, value]) => `--env ${name}=${value}`,
    );
    const port = await freePorts();
    init = `init --production --administrator ${ADMINISTRATOR} --profile luna --label a`;
    await run(
      `${init} --login none --module ${module.module} ${environment.join(' ')} --directory etc --data data --listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1}`,
    );
    const issuer = await SvidIssuer.create('prod.example');
    mkdirSync(at('etc/svid'), { recursive: true });
    for (const [id, name] of [
      ['spiffe://prod.example/lastmile/broker', 'svid/svid'],
      [ADMINISTRATOR, 'client/operator'],
    ] as const) {
      const { certificate, key } = await issuer.issue(id);
      writeFileSync(at(`etc/${name}.pem`), certificate, { mode: 0o600 });
      writeFileSync(at(`etc/${name}_key.pem`), key, { mode: 0o600 });
    }
    writeFileSync(at('etc/svid/svid_bundle.pem'), issuer.certificate);
  });

  afterAll(async () => {
    await broker?.stop();
    module?.remove();
    rmSync(parent, { recursive: true, force: true });
  });

  it.each(['container', 'kubernetes'])('init --login none --for %s asks for no PIN', async (platform) => {
    const hsm = platform === 'kubernetes' ? ' --hsm 192.0.2.1:1792' : '';
    const steps = await run(
      `${init} --login none --module /opt/module.so --for ${platform} --image hsm:1 --directory ${platform}${hsm}`,
    );
    expect(steps).not.toContain('PIN-FILE');
  });

  it('blocks `login: none` on a token that requires a login', async () => {
    await restart({});
    expect((await attempt('tokens status a')).out).toContain('the token requires a login');
  });

  it('creates keys without a login, and has no PIN to change', async () => {
    module.set({ implicitPin: PIN });
    await run('tokens unblock a --reason test');
    await expect.poll(() => run('tokens list'), { timeout: 20_000 }).toMatch(/^a +ready/m);
    await run(`keys create lastmile/log ${ES256}`);
    expect((await attempt('tokens change-pin a --reason test')).err).toContain('no PIN to change');
  });

  it('waits for a key beyond `limits.max_deadline` and the usual timeout', async () => {
    module.set({ generationSeconds: 7 });
    await run(`keys create app/k ${ES256}`);
    module.set({ generationSeconds: undefined });
  });

  it('does not spend the deadline of a key generation on a silent listener', async () => {
    await using server = createServer((socket) => socket.resume().setTimeout(12_000, () => socket.destroy()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    await using client = await connectControl({
      target: `127.0.0.1:${(server.address() as AddressInfo).port}`,
      brokerId: 'spiffe://prod.example/lastmile/broker',
      svid: {
        certificateFile: at('etc/client/operator.pem'),
        keyFile: at('etc/client/operator_key.pem'),
        trustBundleFile: at('etc/svid/svid_bundle.pem'),
      },
      deadlineMs: 3_600_000,
      maxAttempts: 1,
    });
    await expect(client.admin('CreateKey', {})).rejects.toThrow('within 10000 ms');
  });

  it('suggests `login: none` if the token has no user', async () => {
    await restart({ login: undefined, pin: { file: at('pin') } });
    expect((await attempt('tokens status a')).out).toContain('replace `pin` with `login: none`');
  });

  it('uses keys as the Crypto User, and explains why it creates none', async () => {
    module.set({ implicitPin: undefined, cryptoUser: true });
    await restart({ login: 'crypto-user', pin: { file: at('user-pin') } });
    await run('audit verifier-key --out log.vkey');
    for (const line of [
      `keys create app/new ${ES256}`,
      `keys create app/new ${ES256} --token a`,
      'keys prepare app/k --reason test',
      'audit rotate-key --reason test',
      'keys rotate app/k --reason test',
    ]) {
      const { out, err } = await attempt(line);
      expect(out + err, line).toContain('token a has `login: crypto-user`');
    }
    expect(await run('audit verify --verifier-key @log.vkey')).toContain('signature verified');
    expect(await run('tokens list')).toMatch(/^a +ready/m);
    expect((await attempt('status')).out).not.toContain('app/new');
  });
});
