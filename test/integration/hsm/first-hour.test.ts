// @module-tag slow
// @module-tag starts-first

/** Follows docs/hsm/ and the steps that `init --production` prints, on each simulated device. */

import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse, parseDocument } from 'yaml';
import type { DoctorReport } from '../../../broker/cli/shared/doctor-report.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { type RunningInstance, serveInstance } from '../../fakes/instance/instance.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { type Switches, VENDORS, type Vendor, VendorModule } from '../../fakes/vendor-module.ts';
import { countObjects, createToken, type ExistingKey } from '../../fakes/vendor-token.ts';

interface Device {
  readonly vendor: Vendor;
  /** Also the name of the vendor's page. */
  readonly profile: string;
  /** The index of the configuration on that page. */
  readonly example?: number;
  readonly logKey: 'Ed25519' | 'ES256';
  readonly lacks?: readonly ('A256GCM' | 'HS256')[];
  /** Keys that the user must create with the vendor's tools. */
  readonly existing?: readonly ExistingKey[];
}

function kmsKey(type: ExistingKey['type'], label: string, version = 1): ExistingKey {
  const ring = 'projects/payments-production/locations/europe-west3/keyRings/payments';
  return { type, label, id: Buffer.from(`${ring}/cryptoKeys/${label}/cryptoKeyVersions/${version}`) };
}

const DEVICES: readonly Device[] = [
  { vendor: 'cloudhsm', profile: 'cloudhsm', logKey: 'ES256' },
  { vendor: 'luna', profile: 'luna', logKey: 'Ed25519' },
  { vendor: 'lunaFips', profile: 'luna', example: 1, logKey: 'ES256' },
  { vendor: 'nshield', profile: 'nshield', logKey: 'Ed25519', lacks: ['HS256'] },
  { vendor: 'yubihsm', profile: 'yubihsm', logKey: 'ES256', lacks: ['A256GCM'] },
  {
    vendor: 'nethsm',
    profile: 'nethsm',
    logKey: 'Ed25519',
    lacks: ['A256GCM', 'HS256'],
    existing: [
      { type: 'rsa', label: 'rsa', id: Buffer.from('rsa') },
      { type: 'rsa', decrypts: true, label: 'oaep', id: Buffer.from('oaep') },
    ],
  },
  {
    vendor: 'kmsp11',
    profile: 'kmsp11',
    logKey: 'ES256',
    existing: [
      kmsKey('ec', 'log'),
      kmsKey('ec', 'key'),
      kmsKey('ec', 'key', 2),
      { ...kmsKey('rsa', 'oaep'), decrypts: true },
      kmsKey('rsa', 'rsa'),
      kmsKey('aes', 'data'),
      kmsKey('hmac', 'mac'),
    ],
  },
];

const ADMINISTRATOR = 'spiffe://prod.example/human/operator';
const WORKLOAD = 'spiffe://prod.example/ns/default/sa/first';

function documentedToken({ profile, example = 0 }: Device): Readonly<Record<string, unknown>> {
  const page = readFileSync(new URL(`../../../docs/hsm/${profile}.md`, import.meta.url), 'utf8');
  const yaml = [...page.matchAll(/^```yaml\n(.*?)^```/gms)][example]![1]!;
  return (parse(yaml) as { tokens: [Record<string, unknown>] }).tokens[0];
}

// Only root can run a production broker.
describe.runIf(process.getuid?.() === 0).each(DEVICES)(
  'initial production setup on a simulated $vendor HSM',
  (device) => {
    const { profile, logKey, lacks = [], existing = [] } = device;
    const documented = documentedToken(device);
    const importsOnly = profile === 'kmsp11';
    let parent: string;
    let module: VendorModule;
    let broker: RunningInstance | undefined;
    let tokenOptions: string;
    let asWorkload: string;
    let steps: string;
    const at = (name: string): string => join(parent, name);

    const attempt = (line: string) => runCommand(line.split(' '), { env: {}, cwd: parent });

    async function run(line: string): Promise<string> {
      const { code, out, err } = await attempt(line);
      if (code !== 0) throw new Error(`lastmile ${line}\nexited with ${code}:\n${out}${err}`);
      return out;
    }

    const operator = (line: string): Promise<string> => run(`${line} --instance etc`);
    const workload = (line: string): Promise<string> => run(`${line} ${asWorkload}`);

    function step(pattern: RegExp): string {
      const line = steps.split('\n').find((line) => pattern.test(line));
      if (line === undefined) throw new Error(`no step matches ${pattern}:\n${steps}`);
      return line.trim().replace(/^lastmile /, '');
    }

    const existingId = (name: string, version: number): string | undefined =>
      existing.filter(({ label }) => name.endsWith(`/${label}`))[version - 1]?.id.toString('hex');

    async function addKey(name: string, purpose: string, algorithm: string): Promise<void> {
      const [id, key] = [existingId(name, 1), `${name} --purpose ${purpose} --algorithm ${algorithm}`];
      const asIs = profile === 'nethsm' && algorithm === 'PS256' ? ' --as-is' : '';
      await operator(
        id === undefined ? `keys create ${key}` : `keys import ${key} --token a --cka-id ${id}${asIs}`,
      );
    }

    async function expectUnsupported(name: string, purpose: string, algorithm: string): Promise<void> {
      const before = countObjects(at('token'));
      const { code, err } = await attempt(
        `keys create ${name} --purpose ${purpose} --algorithm ${algorithm} --instance etc`,
      );
      expect({ code, err }).toEqual({ code: 1, err: expect.stringContaining('OPERATION_UNSUPPORTED') });
      expect(countObjects(at('token'))).toBe(before);
    }

    beforeAll(() => {
      parent = mkdtempSync(join(tmpdir(), 'lastmile-first-hour-'));
      chmodSync(parent, 0o755);
      writeFileSync(at('pin'), '123456', { mode: 0o600 });
      writeFileSync(at('FILE'), 'the first message');
      const label = String(documented['label']);
      const owner = roleUsers({ uidBase: 64_000 }).worker(0)!;
      const SOFTHSM2_CONF = createToken(at('token'), { label, pin: '123456', owner, keys: existing });
      module = new VendorModule(MODULE, VENDORS[device.vendor]);
      const environment = Object.entries({ SOFTHSM2_CONF, ...module.environment });
      tokenOptions = [
        `--module ${module.module} --label ${label} --pin-file ${at('pin')}`,
        ...environment.map(([name, value]) => `--env ${name}=${value}`),
      ].join(' ');
    });

    afterAll(async () => {
      await broker?.stop();
      module?.remove();
      rmSync(parent, { recursive: true, force: true });
    });

    it('doctor recognises the device and leaves no key behind', async () => {
      const before = countObjects(at('token'));
      const report = JSON.parse(
        await run(
          `doctor ${tokenOptions} --sessions 1 --measure 1 --json${importsOnly ? ' --key-label log' : ''}`,
        ),
      ) as DoctorReport;
      expect(report).toMatchObject({
        profile: { name: profile, chosen: 'recognised' },
        examined: { login: 'accepted', end: 'done', left: [] },
      });
      const surprises = report.examined!.algorithms.filter(({ unexpected }) => unexpected);
      expect(surprises.map(({ algorithm }) => algorithm).sort()).toEqual(
        device.vendor === 'lunaFips' ? ['A256GCM', 'Ed25519'] : [],
      );
      expect(report.overrides).toEqual(documented['overrides']);
      expect(countObjects(at('token'))).toBe(before);
    });

    it('the broker starts with the configuration that `init --production` writes', async () => {
      const port = await freePorts();
      steps = await run(
        `init --production --directory etc --data data --administrator ${ADMINISTRATOR} --listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1} --profile ${profile} ${tokenOptions}`,
      );
      const configuration = parseDocument(readFileSync(at('etc/lastmile.yaml'), 'utf8'));
      for (const key of ['identity', 'overrides'])
        if (key in documented) configuration.setIn(['tokens', 0, key], documented[key]);
      writeFileSync(at('etc/lastmile.yaml'), configuration.toString());
      const rule = `{ id: first, workloads: ["${WORKLOAD}"], keys: ["first/*"], operations: [sign, verify, encrypt, decrypt, mac] }`;
      writeFileSync(at('etc/policy.yaml'), `rules: [${rule}]\n`, { flag: 'a' });

      const issuer = await SvidIssuer.create('prod.example');
      for (const [id, certificateFile, keyFile] of [
        ['spiffe://prod.example/lastmile/broker', step(/svid\.pem$/), step(/svid_key\.pem$/)],
        [ADMINISTRATOR, step(/operator\.pem$/), step(/operator_key\.pem$/)],
        [WORKLOAD, at('SVID.pem'), at('SVID-KEY.pem')],
      ] as const) {
        const { certificate, key } = await issuer.issue(id);
        mkdirSync(dirname(certificateFile), { recursive: true });
        writeFileSync(certificateFile, certificate, { mode: 0o600 });
        writeFileSync(keyFile, key, { mode: 0o600 });
      }
      writeFileSync(step(/svid_bundle\.pem$/), issuer.certificate);
      asWorkload = step(/lastmile sign /).replace(/^.*(?=--target)/, '');
      broker = await serveInstance({ parent, directory: at('etc'), args: step(/lastmile serve/).split(' ') });
      expect(await operator('tokens list')).toMatch(/^a +ready/m);
    });

    it(`sets up an audit log signing key with the algorithm ${logKey}, and \`audit verify\` accepts its checkpoint signature`, async () => {
      if (device.vendor === 'lunaFips') await expectUnsupported('lastmile/log', 'sign', 'Ed25519');
      const printed = step(/keys \w+ lastmile\/log/).replace('EXISTING-KEY', 'log');
      await run(device.vendor === 'lunaFips' ? printed.replace('Ed25519', 'ES256') : printed);
      expect(await operator('keys show lastmile/log')).toMatch(new RegExp(`^algorithms: +${logKey}$`, 'm'));
      await run(step(/audit verifier-key/));
      expect(await run(step(/audit verify /))).toMatch(/^checkpoint: .*signature verified$/m);
    });

    it.each([
      ['first/key', 'ES256', 64],
      ['first/rsa', 'PS256', 256],
    ])(
      'a workload signs a file and verifies the signature with the newly added key %s (%s)',
      async (name, algorithm, bytes) => {
        await addKey(name, 'sign', algorithm);
        await workload(`sign ${name} FILE --out ${algorithm}.sig`);
        expect(readFileSync(at(`${algorithm}.sig`))).toHaveLength(bytes);
        await workload(`verify ${name} FILE --signature ${algorithm}.sig`);
      },
    );

    async function expectRoundTrip(name: string, options = ''): Promise<void> {
      await workload(`encrypt ${name} FILE --out FILE.lm${options}`);
      const ciphertext = readFileSync(at('FILE.lm'));
      ciphertext[ciphertext.length - 1]! ^= 1;
      writeFileSync(at('CHANGED.lm'), ciphertext);
      expect(await attempt(`decrypt ${name} CHANGED.lm${options} ${asWorkload}`)).toMatchObject({
        code: 4,
        err: expect.stringContaining('CIPHERTEXT_REJECTED'),
      });
      expect(await workload(`decrypt ${name} FILE.lm${options}`)).toBe('the first message');
      rmSync(at('FILE.lm'));
    }

    it('encrypts with RSA-OAEP', async () => {
      await addKey('first/oaep', 'encrypt', 'RSA-OAEP-256');
      await expectRoundTrip('first/oaep');
    });

    if (lacks.includes('A256GCM'))
      it('reports an AES key as unsupported if the HSM lacks AES-GCM', () =>
        expectUnsupported('first/data', 'encrypt', 'A256GCM'));
    else if (importsOnly)
      it('imports an AES key as decrypt-only', async () => {
        await addKey('first/data', 'encrypt', 'A256GCM');
        expect(await operator('keys show first/data')).toMatch(/^decrypt only: +yes$/m);
      });
    else
      it('encrypts with AES-GCM', async () => {
        await addKey('first/data', 'encrypt', 'A256GCM');
        await expectRoundTrip('first/data', ' --associated-data a');
      });

    it(lacks.includes('HS256') ? 'refuses an HMAC key' : 'computes a MAC', async () => {
      if (lacks.includes('HS256')) return await expectUnsupported('first/mac', 'mac', 'HS256');
      await addKey('first/mac', 'mac', 'HS256');
      expect(await workload('mac first/mac FILE --encoding hex')).toMatch(/^[0-9a-f]{64}$/m);
    });

    const { maxMessageBytes }: Switches = VENDORS[device.vendor];
    if (maxMessageBytes !== undefined)
      it('names the limit when a message is too long for the device', async () => {
        writeFileSync(at('LONGEST'), Buffer.alloc(maxMessageBytes));
        writeFileSync(at('TOO-LONG'), Buffer.alloc(maxMessageBytes + 1));
        const { err } = await attempt(`mac first/mac TOO-LONG ${asWorkload}`);
        expect(err).toMatch(new RegExp(`OPERATION_UNSUPPORTED.*at most ${maxMessageBytes}`));
        await workload('mac first/mac LONGEST');
      });

    it('rotates the signing key', async () => {
      const id = existingId('first/key', 2);
      if (id !== undefined)
        await operator(
          `keys import first/key --next --purpose sign --algorithm ES256 --token a --cka-id ${id}`,
        );
      await operator('keys rotate first/key --overlap 0 --no-wait --reason test');
      await expect.poll(() => operator('keys list')).toMatch(/^first\/key +2 +sign +ES256 +active/m);
      await workload('sign first/key FILE --out next.sig');
      await workload('verify first/key FILE --signature next.sig --key-version 2');
      await workload('verify first/key FILE --signature ES256.sig --key-version 1');
    });

    it(importsOnly ? 'refuses to rotate the log key' : 'rotates the log key', async () => {
      const { code, err } = await attempt(
        'audit rotate-key --overlap 0 --no-wait --reason test --instance etc',
      );
      if (importsOnly) return expect(err).toContain('OPERATION_UNSUPPORTED');
      expect(code, err).toBe(0);
      const first = readFileSync(at('log.vkey'), 'utf8').trim();
      await expect.poll(() => operator('audit verifier-key --verifier-key @log.vkey')).not.toContain(first);
    });

    it('`audit verify` accepts the whole audit log with the public key that was exported during setup', async () => {
      expect(await run(step(/audit verify /))).toMatch(/^result: +valid$/m);
    });
  },
);
