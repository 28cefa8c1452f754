// @module-tag heavy

import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { createSnp, SNP_MEASUREMENT, SNP_TCB, snpEvidence } from '../../../test/fakes/snp.ts';
import { claimNames } from '../hardware/claims.ts';
import { appraiseSnp } from './snp.ts';

const [milan, turin, cloud] = await Promise.all([
  createSnp(),
  createSnp({ isTurin: true }),
  createSnp({ isVlek: true }),
]);
const binding = Buffer.alloc(32, 7);
const roots = [milan.root, turin.root, cloud.root];
const source = { name: 'vms', type: 'snp', roots, intermediates: [], require: {}, minTcb: SNP_TCB } as const;
const good = milan.evidence(binding);
const accepted = { sub: SNP_MEASUREMENT };

function outcome(content, settings = {}, evidence = {}) {
  try {
    return appraiseSnp({ content, binding, now: Date.now(), ...evidence }, { ...source, ...settings });
  } catch (error) {
    return `${error.reason}: ${error.message}`;
  }
}

describe('the SEV-SNP verifier, under a test root,', () => {
  it.each([
    ['a Milan VCEK', milan, { product: 'Milan', chip_id: '04'.repeat(64), csp_id: 'none' }],
    ['a Turin VCEK', turin, { product: 'Turin', chip_id: '04'.repeat(8).padEnd(128, '0'), csp_id: 'none' }],
    ['a VLEK', cloud, { product: 'Milan', chip_id: '00'.repeat(64), csp_id: 'CN=cloud.example' }],
  ])('returns the claims of a report signed by %s', (_, signer, claims) => {
    expect(outcome(signer.evidence(binding))).toMatchObject({
      ...accepted,
      claims: { measurement: SNP_MEASUREMENT, host_data: 'da'.repeat(32), ...claims },
    });
  });

  it.each([
    ['version 1', 0, 1, /INVALID.*version/],
    ['debugging allowed', 0x0a, 0x0b, /INVALID.*debugging/],
    ['a migration agent allowed', 0x0a, 0x07, /INVALID.*migration agent/],
    ['another VMPL', 0x30, 1, /UNTRUSTED.*VMPL 1/],
    ['another signature algorithm', 0x34, 2, /INVALID.*P-384/],
    ['the VLEK flag but a VCEK', 0x48, 4, /INVALID.*not a VLEK/],
    ['no signing key', 0x48, 0x1c, /INVALID.*neither/],
    ['another binding', 0x50, 8, /WRONG_HOLDER/],
    ['data after the binding', 0x8f, 1, /WRONG_HOLDER/],
    ['a higher TCB than its certificate', 0x186, 25, /INVALID.*TCB.*snp/],
    ['another chip ID than its certificate', 0x1df, 5, /INVALID.*chip ID/],
  ])('rejects a correctly signed report with %s', (_, offset, value, refusal) => {
    expect(outcome(milan.evidence(binding, { [offset]: value }))).toMatch(refusal);
  });

  it('rejects a VLEK that poses as a VCEK', () => {
    expect(outcome(cloud.evidence(binding, { 72: 0 }))).toMatch(/INVALID.*not a VCEK/);
  });

  it.each([0x90, 0x29f, 0x2a0, 0x2d0, 0x318, 0x49f])(
    'rejects a report whose byte %i changed after signing',
    (at) => {
      const report = milan.report(binding);
      report[at] ^= 1;
      expect(outcome(snpEvidence(report, milan.certificates))).toMatch(/INVALID.*signature/);
    },
  );

  it.each(Object.entries({ ...SNP_TCB, fmc: 2 }))(
    'rejects a report if only its %s is below min_tcb',
    (name, level) => {
      const withMinimum = (minimum) => outcome(turin.evidence(binding), { minTcb: { [name]: minimum } });
      expect(withMinimum(level)).toMatchObject(accepted);
      expect(withMinimum(level + 1)).toMatch(new RegExp(`UNTRUSTED.*${name} ${level}.*min_tcb`));
    },
  );

  it.each([
    ['Milan', milan, 0x1f6],
    ['Turin', turin, 0x1f3],
  ])('rejects a %s guest that was launched below min_tcb', (_, signer, offset) => {
    const evidence = signer.evidence(binding, { [offset]: 23 });
    expect(outcome(evidence)).toMatch(/UNTRUSTED.*launched under snp 23.*requires 24/);
    expect(outcome(evidence, { minTcb: { snp: 23 } })).toMatchObject(accepted);
  });

  it.each(
    Object.entries({
      smt_enabled: 1,
      tsme_enabled: 2,
      ecc_enabled: 4,
      rapl_disabled: 8,
      ciphertext_hiding: 16,
      alias_check_complete: 32,
    }),
  )('returns the platform flag %s', (name, mask) => {
    expect(outcome(turin.evidence(binding, { 64: mask })).claims[name]).toBe('true');
    expect(outcome(turin.evidence(binding, { 64: 0xff ^ mask })).claims[name]).toBe('false');
  });

  it.each([
    [5, '8000000000000003', '000000000000000b'],
    [4, '0'.repeat(16), '0'.repeat(16)],
  ])('returns the mitigation vectors of a version %i report', (version, launch, current) => {
    const { claims } = outcome(milan.evidence(binding, { 0: version, 504: 3, 511: 0x80, 512: 11 }));
    expect(claims).toMatchObject({ launch_mit_vector: launch, current_mit_vector: current });
    expect(Object.keys(claims)).toEqual(claimNames(source));
  });

  it('accepts only the configured VMPL', () => {
    expect(outcome(milan.evidence(binding, { 48: 2 }), { vmpl: 2 })).toMatchObject(accepted);
    expect(outcome(good, { vmpl: 2 })).toMatch(/UNTRUSTED.*VMPL 0/);
  });

  it('does not trust a root because the evidence or `intermediates` contains it', () => {
    expect(outcome(good, { roots: [], intermediates: roots })).toMatch(/UNTRUSTED/);
    expect(outcome(good, { roots: [turin.root] })).toMatch(/UNTRUSTED/);
  });

  it.each([
    ['a P-256 key', { namedCurve: 'P-256' }, /INVALID.*P-384/],
    [
      'a control character in its product',
      { extensions: { 2: [0x16, 2, 0x41, 0x1b] } },
      /INVALID.*valid product/,
    ],
    ['an unknown TCB layout', { extensions: { 1: [2, 1, 2] } }, /INVALID.*unsupported/],
  ])('rejects a certificate with %s', async (_, options, refusal) => {
    const odd = await createSnp(options);
    expect(outcome(odd.evidence(binding), { roots: [odd.root] })).toMatch(refusal);
  });

  it.each([
    ['truncated JSON', good.subarray(0, 700)],
    ['a truncated report', snpEvidence(milan.report(binding).subarray(0, 1183), milan.certificates)],
    ['a truncated certificate', snpEvidence(milan.report(binding), [milan.certificates[0].slice(0, 400)])],
    ['a bare report', milan.report(binding)],
    ['an empty certificate list', snpEvidence(milan.report(binding), [])],
    ['an object as a certificate', snpEvidence(milan.report(binding), [{ length: 1e9 }])],
  ])('rejects %s as invalid evidence', (_, content) => {
    expect(outcome(content)).toMatch(/^EVIDENCE_INVALID/);
  });

  it('needs a current CRL from the root, and rejects a CA that any of its CRLs revokes', async () => {
    const withCrls = async (lists, settings = {}) =>
      outcome(good, { crls: (await Promise.all(lists)).map((der) => der.toString('base64')), ...settings });
    const revoking = milan.crl({ revokesCa: true });
    expect(await withCrls([turin.crl({ revokesCa: true }), milan.crl()])).toMatchObject(accepted);
    expect(await withCrls([milan.crl(), revoking])).toMatch(/UNTRUSTED.*revoked/);
    expect(await withCrls([revoking], { roots: milan.certificates.slice(1) })).toMatch(/UNTRUSTED/);
    expect(await withCrls([turin.crl()])).toMatch(/UNTRUSTED.*no file in/);
    expect(await withCrls([milan.crl({ until: -1 })])).toMatch(/EXPIRED.*CRL/);
    expect(await withCrls([milan.crl({ from: 1 })])).toMatch(/EXPIRED.*CRL/);
  });
});

const VECTORS = new URL('../../../../shared/vectors/sev-snp/', import.meta.url);

describe.skipIf(!existsSync(VECTORS))(
  "the SEV-SNP verifier, with a recorded attestation report and AMD's real root certificates from ../shared/vectors,",
  () => {
    const read = (name) => readFileSync(new URL(name, VECTORS));
    const chain = (...names) => names.map((name) => new X509Certificate(read(name)).raw.toString('base64'));
    const MILAN = ['milan-vcek.der', 'milan-ask.pem', 'milan-ark.pem'];
    function recorded(names, settings = {}, evidence = {}) {
      const report = read('milan-report.bin');
      return outcome(
        snpEvidence(report, chain(...names)),
        { roots: [], minTcb: { bootloader: 3, tee: 0, snp: 8, microcode: 115 }, ...settings },
        { binding: report.subarray(0x50, 0x90), now: Date.parse('2026-01-01'), ...evidence },
      );
    }

    it('accepts a real Milan report, with the CAs in the evidence or in `intermediates`', () => {
      const claims = {
        measurement: expect.stringMatching(/^7a1e5c26.{80}cd81841f$/),
        chip_id: expect.stringMatching(/^d49554ec/),
        product: 'Milan',
        smt_enabled: 'true',
      };
      expect(recorded(MILAN)).toMatchObject({ claims });
      expect(recorded([MILAN[0]], { intermediates: chain(...MILAN.slice(1)) })).toMatchObject({ claims });
    });

    it('rejects a recorded AMD report that is bound to another client, has outdated firmware, or has an untrusted or expired chain', () => {
      expect(recorded(MILAN, {}, { binding })).toMatch(/WRONG_HOLDER/);
      expect(recorded(MILAN, { minTcb: { microcode: 116 } })).toMatch(/UNTRUSTED.*microcode 115/);
      expect(recorded(MILAN, { roots })).toMatch(/UNTRUSTED/);
      expect(recorded(MILAN, {}, { now: Date.parse('2031-01-01') })).toMatch(/EXPIRED/);
    });

    it.each(['genoa', 'turin'])(
      "rejects AMD's %s intermediate CA certificate as the signer of an attestation report, although its root is trusted",
      (name) => {
        expect(recorded([`${name}-ask.pem`, `${name}-ark.pem`])).toMatch(/INVALID.*is a CA certificate/);
      },
    );
  },
);
