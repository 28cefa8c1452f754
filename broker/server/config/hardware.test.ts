import { expect, test } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { evidenceSources } from '../wiring/evidence-sources.ts';
import { changesBetween } from './changes.ts';
import { parseConfig } from './config.ts';
import { authenticationSettings, checkGovernedSettings } from './governed-settings.ts';

const TPM = { name: 'fleet', type: 'tpm', roots: 'ek.pem' };
const SNP = { type: 'snp', min_tcb: { bootloader: 4, tee: 0, snp: 24, microcode: 219 } };
const NAMING_SNP = { ...SNP, measures_workload: true };
const ISSUER = { name: 'ci', type: 'oidc', issuer: 'https://ci.example' };
const id = (path) => `spiffe://example.org/${path}`;
const parse = (...hardware) =>
  parseConfig(
    Buffer.from(`${SMALLEST_CONFIG.replace(/^administrators:.*\n( +-.*\n)*/m, '')}administrators: ["${id('staff/ann')}"]
tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ audience: 'https://a.example', issuers: [ISSUER], hardware })}`),
    { file: '/nowhere/lastmile.yaml' },
  );

test('exposes each hardware attestation source and its claim names to the policy loader', () => {
  const sources = evidenceSources(parse({ ...TPM, pcrs: [7, 0, 7] }, { name: 'vms', type: 'tdx' }));
  expect(sources.slice(-2)).toMatchObject([
    { kind: 'tpm', issuer: 'fleet', strength: 'hardware-signed', claims: ['ek', 'pcr0', 'pcr7'] },
    { kind: 'tdx', issuer: 'vms', claims: ['mrtd', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3', 'tcb_status'] },
  ]);
});

test.each([
  [{ roots: undefined }, /needs `roots`/],
  [{ ek_certificate: 'optional', spiffe_id: id('m/{ek}') }, /would accept any key/],
  [{ type: 'nitro', ek_file: 'eks' }, /applies to tpm only/],
  [{ name: 'ci' }, /already the name/],
  [{ name: 'example' }, /already the name/, { name: 'example', type: 'nitro' }],
  [{ type: 'snp' }, /needs `min_tcb/],
  [{ ...SNP, require: { smt_enabled: ['no'] } }, /must be "true" or "false"/],
  [{ vmpl: 1 }, /applies to snp only/],
  [{ ...SNP, require: { measurement: ['ab'.repeat(32)] } }, /96 lower-case hex/],
  [{ ...SNP, spiffe_id: id('vm/{measurement}') }, /covers only firmware/],
  [{ ...NAMING_SNP, spiffe_id: id('vm/{host_data}/{chip_id}') }, /pin an EK or a measurement/],
  [{ ...NAMING_SNP, spiffe_id: id('vm'), require: { measurement: ['00'.repeat(48)] } }, /default value/],
  [{ pcrs: [24] }, /PCRs 0 to 23/],
  [{ collateral: ['c.json'] }, /applies to sgx and tdx only/],
  [{ type: 'sgx', tcb_statuses: ['Revoked'] }, /tcb_statuses/],
  [{ require: { pcr9: ['00'.repeat(32)] } }, /pcr9.* is not a claim/],
  [{ require: { ek: ['AB'.repeat(32)] } }, /lower-case hex/],
  [{ spiffe_id: id('machine') }, /pin an EK or a measurement/],
  [{ type: 'nitro', spiffe_id: id('enclave/{module_id}') }, /pin an EK or a measurement/],
  [{ type: 'sgx', spiffe_id: id('enclave'), require: { isv_svn: ['7'] } }, /pin an EK or a measurement/],
  [{ spiffe_id: id('machine/{pcr7}') }, /pin an EK or a measurement.*: ek$/m],
  [{ type: 'nitro', pcrs: [16], spiffe_id: id('e/{pcr16}') }, /pin an EK or a measurement/],
  [{ type: 'tdx', spiffe_id: id('vm/{mrtd}') }, /pin an EK or a measurement/],
  [{ type: 'tdx', spiffe_id: id('vm/{rtmr1}') }, /pin an EK or a measurement/],
  [{ spiffe_id: id('machine/{mrtd}') }, /mrtd.* is not a claim/],
  [{ spiffe_id: id('{ek}') }, /fixed segment/],
  [{ spiffe_id: id('ci/{ek}') }, /same IDs as that of .ci/],
  [
    { spiffe_id: id('m/{ek}') },
    /same IDs as that of .other/,
    { name: 'other', type: 'tdx', spiffe_id: id('m/{mrtd}'), require: { rtmr1: ['00'.repeat(48)] } },
  ],
  [{ spiffe_id: id('staff/{ek}') }, /administrator/],
])('rejects a hardware attestation source configured with %j', (change, message, ...earlier) => {
  expect(() => parse(...earlier, { ...TPM, ...change })).toThrow(message);
});

test('accepts a TPM SPIFFE ID template that is tied to an endorsement key by `{ek}`, `ek_file` or `require`', () => {
  for (const more of [
    { spiffe_id: id('m/{ek}') },
    { spiffe_id: id('m'), ek_file: 'eks' },
    { spiffe_id: id('m'), require: { ek: ['ab'.repeat(32)] } },
  ])
    expect(parse({ ...TPM, ...more }).attestation.hardware[0].spiffeId).toBe(more.spiffe_id);
});

test('adds a hardware attestation source without a restart, but under policy governance a reload can only remove one', () => {
  const [none, one, changed] = [parse(), parse(TPM), parse({ ...TPM, pcrs: [7] })];
  expect(changesBetween(none.settings, one.settings)).toEqual([
    { key: 'attestation.hardware[fleet]', change: 'added', needsRestart: '' },
  ]);
  const reasons = (from, to) => checkGovernedSettings(authenticationSettings(from), to).join();
  expect(reasons(none, one)).toContain('attestation.hardware[fleet]');
  expect(reasons(one, changed)).toContain('attestation.hardware[fleet]');
  for (const more of [{ ek_file: 'eks' }, { ek_certificate: 'allow-expired' }])
    expect(reasons(one, parse({ ...TPM, ...more }))).toContain('attestation.hardware[fleet]');
  expect(reasons(one, none)).toBe('');
});

const [ZERO, REAL] = ['00'.repeat(48), 'ab'.repeat(48)];
const NO_APPLICATION =
  '21b9efbc184807662e966d34f390821309eeac6802309798826296bf3e8bec7c10edb30948c90ba67310f7b964fc500a';
test.each([
  ['nitro', { pcr8: [ZERO] }],
  ['nitro', { pcr8: [REAL, ZERO] }],
  ['nitro', { pcr3: [ZERO], pcr2: [NO_APPLICATION] }],
  ['tdx', { mrtd: [REAL], rtmr3: [ZERO] }],
  ['sgx', { mrsigner: ['00'.repeat(32)] }],
  ['tpm', { ek: ['ff'.repeat(32)] }],
])(
  'rejects %s attestation settings that identify a workload by a default measurement, such as all zeros (case %#)',
  (type, require) => {
    expect(() => parse({ ...TPM, type, require, spiffe_id: id('m') })).toThrow(/default value/);
  },
);

test('accepts a required all-zero PCR if another required PCR has a real measurement', () => {
  const require = { pcr0: [REAL], pcr8: [ZERO] };
  expect(parse({ ...TPM, type: 'nitro', require, spiffe_id: id('m') }).attestation.hardware).toHaveLength(1);
});

test.each([{ min_tcb: { ...SNP.min_tcb, snp: 1 } }, { vmpl: 1 }, { crls: ['amd.crl'] }])(
  'changing the SEV-SNP attestation settings to %j counts as an authentication change and needs no restart',
  (change) => {
    const source = { ...NAMING_SNP, name: 'vms', spiffe_id: id('vm/{measurement}') };
    const [before, after] = [parse(source), parse({ ...source, ...change })];
    expect(authenticationSettings(after)).not.toEqual(authenticationSettings(before));
    expect(changesBetween(before.settings, after.settings)).toMatchObject([{ needsRestart: '' }]);
  },
);
