import { describe, expect, it } from 'vitest';
import { parseConfig } from '../../broker/server/config/config.ts';
import { evidenceSources } from '../../broker/server/wiring/evidence-sources.ts';
import { file, load, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { SMALLEST_CONFIG } from '../../test/fakes/instance/smallest-config.ts';
import { readActivePolicy, readPolicyChange } from './change.ts';

const EK = 'ab'.repeat(32);
const id = (path: string) => `spiffe://example.org/${path}`;
const MAKER = { name: 'maker', type: 'tpm', roots: 'ek.pem' };
const FLEET = { name: 'fleet', type: 'tpm', ek_file: 'eks.txt', ek_certificate: 'optional' };
const NAMING = { ...MAKER, spiffe_id: id('machine/{ek}') };
const TDX = { name: 'vms', type: 'tdx' };
const HAS_TPM = { evidence: { has: ['tpm'] } };

function configured(...hardware: object[]) {
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
attestation: ${JSON.stringify({ hardware })}`;
  const config = parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' });
  return { evidenceSources: evidenceSources(config) };
}
const rule = (name: string, terms: object) => ({
  id: name,
  workloads: [id('api')],
  keys: [name],
  operations: ['sign'],
  ...terms,
});
const policy = (terms: object, ...others: object[]) => file({ rules: [rule('signs', terms), ...others] });

it.each([
  ['asks only for the kind', HAS_TPM, [MAKER], 'pin ek'],
  ['asks only for the source', { evidence: { issuer: ['maker'] } }, [MAKER], 'pin ek'],
  ['asks only for the strength', { evidence: { strength: 'hardware-signed' } }, [MAKER], 'pin ek'],
  ['reads only a PCR, which any owner can extend', { when: 'claims.maker.pcr7 == "ab"' }, [MAKER], 'pin ek'],
  ['accepts a second source beside the enrolled one', HAS_TPM, [FLEET, MAKER], 'source maker'],
  ['is for an SVID, beside which the template pins nothing', HAS_TPM, [NAMING], 'pin ek'],
  ['has a wildcard for the EK in the ID', { workloads: [id('machine/*')] }, [NAMING], 'pin ek'],
  ['matches every ID', { workloads: [id('**')], operations: ['verify'] }, [NAMING], 'pin ek'],
  ['pins only the firmware of a VM', { when: 'claims.vms.mrtd == "ab"' }, [TDX], 'rtmr1 or rtmr2'],
])("refuses a rule that accepts anyone's hardware because it %s", (_, terms, hardware, message) => {
  const found = refusals(policy(terms), configured(...hardware));
  expect(found).toContain("accepts anyone's hardware");
  expect(found).toContain(message);
});

it.each([
  ['pins the EK', { ...HAS_TPM, when: `claims["maker"].ek in ["${EK}"]` }, [MAKER]],
  ['says that any EK will do', { ...HAS_TPM, when: 'has(claims.maker.ek)' }, [MAKER]],
  ['has a source with a list of EKs', HAS_TPM, [FLEET, TDX]],
  ['has a source that requires the EK', HAS_TPM, [{ ...MAKER, require: { ek: [EK] } }]],
  ['names the enrolled source', { evidence: { has: ['tpm'], issuer: ['fleet'] } }, [FLEET, MAKER]],
  ['reads the enrolled source', { ...HAS_TPM, when: 'claims.fleet.pcr7 == "ab"' }, [FLEET, MAKER]],
  ['names the ID of one machine', { ...HAS_TPM, workloads: [id(`machine/${EK}`)] }, [NAMING]],
  ['pins the ID in `when`', { workloads: [id('machine/*')], when: `workload.path[1] == "${EK}"` }, [NAMING]],
  ['needs an SVID', { workloads: [id('machine/*')], evidence: { has: ['x509-svid'] } }, [NAMING]],
  ['asks for no hardware', { evidence: { max_age: '1h' } }, [NAMING, TDX]],
  ['denies', { effect: 'deny', workloads: [id('**')], operations: ['all'] }, [NAMING]],
])('accepts a rule that %s', (_, terms, hardware) => {
  expect(refusals(policy(terms), configured(...hardware))).toBe('');
});

describe('an active policy with such a rule', () => {
  const options = configured(MAKER);
  const change = (before: Uint8Array, after: Uint8Array) =>
    readPolicyChange(after, readActivePolicy(before, options), options).loaded.issues;

  it('keeps serving, and accepts a change of other rules', () => {
    expect(load(policy(HAS_TPM), { ...options, isInForce: true }).rules).toHaveLength(1);
    expect(change(policy(HAS_TPM), policy(HAS_TPM, rule('other', {})))).toEqual([]);
    expect(change(policy(HAS_TPM), policy(HAS_TPM, rule('other', HAS_TPM)))).toHaveLength(1);
  });

  it('accepts the removal of a rule whose issuer has left lastmile.yaml', () => {
    const orphan = rule('other', { evidence: { issuer: ['gone'] } });
    expect(change(policy(HAS_TPM, orphan), policy(HAS_TPM))).toEqual([]);
  });
});
