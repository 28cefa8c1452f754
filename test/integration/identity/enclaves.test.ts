/** Runs docs/guides/attest-an-enclave.md against a real broker. The enclaves are fakes under test roots. */

import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type ConnectOptions, connect } from '../../../broker/client/client.ts';
import { Guide } from '../../fakes/commands/guide.ts';
import { createIntel, createNitro, nitroPcrs } from '../../fakes/identity/enclaves.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

type Kind = 'nitro' | 'sgx' | 'tdx';
const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const [nitro, sgx, tdx] = await Promise.all([createNitro(), createIntel('sgx'), createIntel('tdx')]);
const collateral = await tdx.collateral();
const withCollateral = (quote: Buffer) =>
  Buffer.from(JSON.stringify({ quote: quote.toString('base64'), collateral }));
const produce: Record<Kind, (binding: Uint8Array) => Buffer> = {
  nitro: nitro.document,
  sgx: sgx.quote,
  tdx: (binding) => withCollateral(tdx.quote(binding)),
};
const IDS = {
  nitro: 'spiffe://example.org/enclave/signer',
  sgx: `spiffe://example.org/sgx/${'e1'.repeat(32)}`,
  tdx: 'spiffe://example.org/ns/payments/sa/api',
};
/** Stands in for the hardware, so that a command in another process can use the fakes' keys. */
const device = createServer((socket) =>
  socket.once('data', (request) => {
    const [kind, binding] = String(request).split(' ');
    socket.end(produce[kind as Kind](Buffer.from(binding!, 'hex')));
  }),
);
let instance: RunningInstance;
let guide: Guide;
let cwd: string;

beforeAll(async () => {
  instance = await startInstance();
  cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  for (const name of ['README.md', 'node_modules']) symlinkSync(join(ROOT, name), join(cwd, name));
  for (const [name, { rootPem }] of Object.entries({ nitro, sgx, tdx }))
    writeFileSync(join(instance.directory, `${name}.pem`), rootPem);
  writeFileSync(join(instance.directory, 'sgx-collateral.json'), JSON.stringify(await sgx.collateral()));
  const socket = join(cwd, 'device');
  await once(device.listen(socket), 'listening');
  mkdirSync(join(cwd, 'enclave'));
  writeFileSync(
    join(cwd, 'enclave/get-evidence'),
    `#!${process.execPath}
const device = process.getBuiltinModule('node:net').connect(${JSON.stringify(socket)});
device.write((process.argv[2] ?? 'nitro') + ' ' + process.env.LASTMILE_BINDING);
device.pipe(process.stdout);`,
    { mode: 0o755 },
  );
  writeFileSync(
    join(cwd, 'quote.mjs'),
    `import { execFileSync } from 'node:child_process';
export const getQuote = (binding) =>
  execFileSync('enclave/get-evidence', ['sgx'], { env: { LASTMILE_BINDING: Buffer.from(binding).toString('hex') } });`,
  );
  guide = new Guide('docs/guides/attest-an-enclave.md', {
    cwd,
    fill: {
      '/etc/lastmile/svid/svid_bundle.pem': '.lastmile/pki/ca.crt',
      ':7443': `:${instance.workloadsPort}`,
      ...Object.fromEntries(
        Object.keys(IDS).map((kind) => [`type: ${kind}`, `type: ${kind}\n      roots: ${kind}.pem`]),
      ),
      YOUR_PCR0: '01'.repeat(48),
      YOUR_MRENCLAVE: 'e1'.repeat(32),
      YOUR_MRTD: 'd1'.repeat(48),
      ...Object.fromEntries([0, 1, 2].map((index) => [`YOUR_RTMR${index}`, `a${index}`.repeat(48)])),
    },
  });
});

afterAll(async () => {
  device.close();
  await instance?.stop();
});

/** Returns the signer's SPIFFE ID, or the refusal. Only the TDX workload has an SVID. */
async function sign(kind: Kind, evidence: ConnectOptions['evidence']): Promise<string> {
  const at = (path: string) => join(instance.directory, path);
  const { certificate, key } = JSON.parse(readFileSync(at('client/payments.json'), 'utf8'));
  const trustBundleFile = at('pki/ca.crt');
  const client = await connect({
    target: `127.0.0.1:${instance.workloadsPort}`,
    brokerId: 'spiffe://example.org/lastmile/broker',
    deadlineMs: 60_000,
    evidence,
    ...(kind === 'tdx'
      ? { svid: { certificateFile: at(certificate), keyFile: at(key), trustBundleFile } }
      : { selfSigned: { trustBundleFile } }),
  });
  try {
    await client.sign({ key: 'releases/app', algorithm: 'ES256', message: Buffer.from('hello') });
    return (await client.identity()).spiffeId;
  } catch (error) {
    return `${(error as { reason: string }).reason}: ${(error as Error).message}`;
  } finally {
    await client.close();
  }
}

const signWith = (kind: Kind, get = produce[kind]) =>
  sign(kind, { from: 'callback', kind, get: ({ binding }) => get(binding) });

it('the commands in docs/guides/attest-an-enclave.md work as written', async () => {
  guide.only('AWS Nitro');
  await guide.follow('1.');
  await guide.follow('2.');
  expect(await guide.follow('3.')).toContain(IDS.nitro);
  writeFileSync(join(cwd, 'sign.mjs'), guide.take('3.'));
  expect(await guide.run(`'${process.execPath}' sign.mjs`)).toEqual({
    code: 0,
    printed: `signed as ${IDS.sgx}\n`,
  });
  const entries = await guide.follow('4.');
  expect(entries).toMatch(/enclave\/signer.*releases\/app/);
  expect(entries).not.toContain('/sgx/');
  expect(guide.left()).toEqual([]);
});

it.each(['nitro', 'sgx', 'tdx'] as const)(
  'rejects replayed and truncated %s evidence, and signs with fresh evidence from an external command',
  async (kind) => {
    let first: Buffer | undefined;
    const replay = (binding: Uint8Array) => (first ??= produce[kind](binding));
    expect(await signWith(kind, replay)).toBe(IDS[kind]);
    expect(await signWith(kind, replay)).toMatch(/^EVIDENCE_WRONG_HOLDER.*binding/);
    expect(await signWith(kind, (binding) => produce[kind](binding).subarray(0, 700))).toMatch(
      /^EVIDENCE_INVALID/,
    );
    const command = [join(cwd, 'enclave/get-evidence'), kind];
    expect(await sign(kind, { from: 'command', kind, command })).toBe(IDS[kind]);
  },
);

it('rejects an unlisted Nitro image, an SGX enclave in debug mode, and a TDX workload that presents only its SVID', async () => {
  const pcrs = nitroPcrs().set(0, Buffer.alloc(48, 0xee));
  expect(await signWith('nitro', (binding) => nitro.document(binding, { pcrs }))).toMatch(
    /^EVIDENCE_UNTRUSTED.*pcr0/,
  );
  expect(await signWith('sgx', (binding) => sgx.quote(binding, { isDebug: true }))).toMatch(
    /^EVIDENCE_INVALID.*debug/,
  );
  expect(await sign('tdx', undefined)).toMatch(/^POLICY_DENIED/);
});

it("rejects SGX evidence once an updated collateral file revokes the platform's PCK certificate", async () => {
  const revoked = await sgx.collateral({ revoked: 'pck' });
  writeFileSync(join(instance.directory, 'sgx-collateral.json'), JSON.stringify(revoked));
  await expect
    .poll(() => signWith('sgx'), { timeout: 60_000, interval: 500 })
    .toMatch(/^EVIDENCE_UNTRUSTED.*revoked/);
});
