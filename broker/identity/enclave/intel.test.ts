// @module-tag heavy

import { existsSync, readFileSync } from 'node:fs';
import { isBrowser } from '@phala/dcap-qvl';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { createIntel } from '../../../test/fakes/identity/enclaves.ts';
import type { Failure } from '../../common/errors/failure.ts';
import { appraiseIntel } from './intel.ts';

const binding = Buffer.alloc(32, 7);
const fetch = vi.fn();
const wrap = (quote: Buffer, collateral: unknown) =>
  Buffer.from(JSON.stringify({ quote: quote.toString('base64'), collateral }));

beforeEach(() => void vi.stubGlobal('fetch', fetch));
afterEach(() => {
  vi.unstubAllGlobals();
  expect(fetch).not.toHaveBeenCalled();
});

function outcome(type: 'sgx' | 'tdx', content: Buffer, settings: object, evidence = {}) {
  const source = {
    name: type,
    type,
    roots: [],
    require: {},
    tcbStatuses: ['UpToDate'],
    collateral: [],
    ...settings,
  };
  try {
    return appraiseIntel({ content, binding, now: Date.now(), ...evidence }, source);
  } catch (error) {
    return `${(error as Failure).reason}: ${(error as Failure).message}`;
  }
}

it('the Intel quote library verifies signatures with node:crypto, not with the elliptic package', () => {
  expect(isBrowser).toBe(false);
});

const CLAIMS = {
  sgx: { mrenclave: 'e1'.repeat(32), mrsigner: '51'.repeat(32), isv_prod_id: '1', isv_svn: '7' },
  tdx: {
    mrtd: 'd1'.repeat(48),
    rtmr0: 'a0'.repeat(48),
    rtmr1: 'a1'.repeat(48),
    rtmr2: 'a2'.repeat(48),
    rtmr3: 'a3'.repeat(48),
  },
};

describe.each(['sgx', 'tdx'] as const)(
  'verifying an Intel %s attestation quote that chains to a test root CA',
  async (kind) => {
    const [intel, other] = await Promise.all([createIntel(kind), createIntel(kind)]);
    const quote = intel.quote(binding);
    const current = await intel.collateral();
    const accepted = {
      sub: Object.values(CLAIMS[kind])[0],
      claims: { ...CLAIMS[kind], tcb_status: 'UpToDate' },
    };
    const appraise = (content: Buffer, files: object[] = [current], settings = {}) =>
      outcome(kind, content, {
        roots: [intel.root],
        collateral: files.map((file) => JSON.stringify(file)),
        ...settings,
      });

    it('accepts the quote with Intel collateral from a file or the client, with trailing zeros, or with several trusted roots', () => {
      expect(appraise(quote)).toEqual(accepted);
      expect(appraise(wrap(quote, current), [])).toEqual(accepted);
      expect(
        appraise(wrap(quote, { ...current, pck_crl: [...Buffer.from(current.pck_crl, 'hex')] }), []),
      ).toEqual(accepted);
      expect(
        appraise(Buffer.concat([quote, Buffer.alloc(70)]), [current], { roots: [other.root, intel.root] }),
      ).toEqual(accepted);
    });

    it.each([
      [
        'report data that does not match the challenge binding',
        intel.quote(Buffer.alloc(32)),
        /^EVIDENCE_WRONG_HOLDER/,
      ],
      [
        'extra report data after the challenge binding',
        intel.quote(Buffer.alloc(33, 7)),
        /^EVIDENCE_WRONG_HOLDER/,
      ],
      ['debug mode', intel.quote(binding, { isDebug: true }), /^EVIDENCE_INVALID.*debug/],
      ['another QE vendor', intel.quote(binding, { vendor: '00'.repeat(16) }), /^EVIDENCE_INVALID.*vendor/],
      ['another root', other.quote(binding), /^EVIDENCE_UNTRUSTED.*trusted root/],
      ['a changed measurement', Buffer.from(quote).fill(0, 190, 191), /^EVIDENCE_INVALID.*signature/],
      ['trailing bytes', Buffer.concat([quote, Buffer.from([0, 1])]), /^EVIDENCE_INVALID.*trailing/],
      ['a missing last byte', quote.subarray(0, -1), /^EVIDENCE_INVALID.*truncated/],
      ['too many bytes', Buffer.concat([quote], 16_385), /^EVIDENCE_INVALID.*larger/],
      ['too much JSON', wrap(quote, 'x'.repeat(131_072)), /^EVIDENCE_INVALID.*larger/],
      [
        'a duplicate JSON member',
        Buffer.from(`{"quote":"",${wrap(quote, current).subarray(1)}`),
        /^EVIDENCE_INVALID.*JSON/,
      ],
    ])('rejects a quote with %s', (_, content, expected) => {
      expect(appraise(content)).toMatch(expected);
    });

    it("accepts collateral issued seconds ahead of the broker's clock, but rejects it at 90 s and reports the offset", () => {
      const issued = Date.parse(JSON.parse(current.tcb_info).issueDate);
      const at = (now) => outcome(kind, wrap(quote, current), { roots: [intel.root] }, { now });
      expect(at(issued - 4000)).toHaveProperty('claims');
      expect(at(issued - 90_000)).toMatch(/^EVIDENCE_EXPIRED.* 90 s ahead of the broker's clock/);
    });

    it.each([
      [{ expired: 'tcb' }, /^EVIDENCE_EXPIRED.*collateral/],
      [{ expired: 'qe' }, /^EVIDENCE_EXPIRED.*collateral/],
      [{ expired: 'crl' }, /^EVIDENCE_EXPIRED.*collateral/],
      [{ revoked: 'pck' }, /^EVIDENCE_UNTRUSTED.*is revoked/],
      [{ revoked: 'ca' }, /^EVIDENCE_UNTRUSTED.*is revoked/],
      [{ revoked: 'signer' }, /^EVIDENCE_UNTRUSTED.*is revoked/],
      [{ status: 'OutOfDate' }, /^EVIDENCE_UNTRUSTED.*TCB status is OutOfDate/],
      [{ status: 'Revoked' }, /^EVIDENCE_UNTRUSTED.*TCB level is revoked/],
      [{ qe: { mrsigner: '00'.repeat(32) } }, /^EVIDENCE_UNTRUSTED.*quoting enclave/],
      [{ tcb: { fmspc: '00'.repeat(6) } }, /^EVIDENCE_INVALID.*another platform/],
      [{ tcb: { pceId: '0001' } }, /^EVIDENCE_INVALID.*PCE ID/],
    ] as const)('rejects a quote with the collateral %j', async (options, expected) => {
      expect(appraise(wrap(quote, await intel.collateral(options)), [])).toMatch(expected);
    });

    it('rejects collateral that is missing, altered, mistyped or under another root', async () => {
      const sending = (collateral: unknown) => appraise(wrap(quote, collateral), []);
      expect(appraise(quote, [])).toMatch(/^EVIDENCE_INVALID.*no collateral files/);
      expect(sending({ ...current, tcb_info: `${current.tcb_info} ` })).toMatch(
        /^EVIDENCE_UNTRUSTED.*signature/,
      );
      expect(sending({ ...current, pck_crl: { length: 1000 } })).toMatch(/^EVIDENCE_INVALID.*`pck_crl`/);
      expect(sending(await other.collateral())).toMatch(/^EVIDENCE_UNTRUSTED/);
      expect(appraise(quote, [current, {}])).toMatch(/^EVIDENCE_UNVERIFIABLE.*file number 2/);
    });

    it('rejects an untrusted chain with a copy of the trusted root appended', () => {
      const forged = other.quote(binding);
      const chainAt = (content: Buffer) => content.indexOf('-----BEGIN');
      const extended = Buffer.concat([forged, Buffer.from(intel.rootPem)]);
      const sizes = kind === 'sgx' ? [432, chainAt(forged) - 4] : [632, 766, chainAt(forged) - 4];
      for (const at of sizes) extended.writeUInt32LE(extended.readUInt32LE(at) + intel.rootPem.length, at);
      expect(appraise(extended)).toMatch(/^EVIDENCE_UNTRUSTED.*a certificate chain/);
    });

    it("rejects the quote if the broker is configured for the other enclave type or trusts only Intel's built-in root", () => {
      expect(appraise(quote, [current], { type: kind === 'sgx' ? 'tdx' : 'sgx' })).toMatch(
        /^EVIDENCE_INVALID.*kind/,
      );
      expect(appraise(quote, [current], { roots: [] })).toMatch(/^EVIDENCE_UNTRUSTED/);
    });

    it("uses the newest configured collateral file for the quote's platform, and never falls back to the client's collateral", async () => {
      const issueDate = new Date(Date.now() - 60_000);
      const newer = await intel.collateral({ status: 'OutOfDate', tcb: { issueDate } });
      const foreign = await intel.collateral({ tcb: { issueDate, fmspc: '00'.repeat(6) } });
      expect(appraise(quote, [foreign, current])).toEqual(accepted);
      expect(appraise(wrap(quote, current), [foreign])).toMatch(
        /^EVIDENCE_UNTRUSTED.*no collateral file matches/,
      );
      expect(appraise(wrap(quote, current), [current, newer])).toMatch(/TCB status is OutOfDate/);
      expect(appraise(quote, [newer], { tcbStatuses: ['OutOfDate'] })).toMatchObject({
        claims: { tcb_status: 'OutOfDate' },
      });
    });

    if (kind === 'tdx')
      it("accepts a version 5 quote, and enforces the TDX module's TCB status", async () => {
        expect(appraise(intel.quote(binding, { version: 5 }))).toEqual(accepted);
        expect(appraise(quote, [await intel.collateral({ moduleStatus: 'OutOfDate' })])).toMatch(
          /TCB status is OutOfDate/,
        );
      });
  },
);

const VECTORS = new URL('../../../../shared/vectors/attestation/intel-dcap/', import.meta.url);
describe.skipIf(!existsSync(VECTORS))(
  'quotes from Intel hardware (skipped when ../shared/vectors is absent)',
  () => {
    it.each([
      ['sgx', 368, 'ConfigurationAndSWHardeningNeeded', 112, 32],
      ['tdx', 568, 'UpToDate', 184, 48],
    ] as const)(
      "accepts a real %s quote under Intel's built-in root, only within its validity period",
      (kind, dataAt, status, subAt, subBytes) => {
        const quote = readFileSync(new URL(`${kind}_quote`, VECTORS));
        const collateral = ['sgx', 'tdx'].map((each) =>
          readFileSync(new URL(`${each}_quote_collateral.json`, VECTORS), 'utf8'),
        );
        const own = { now: Date.parse('2025-06-19T13:00Z'), binding: quote.subarray(dataAt, dataAt + 64) };
        const settings = { collateral, tcbStatuses: [status] };
        expect(outcome(kind, quote, settings, own)).toMatchObject({
          sub: quote.toString('hex', subAt, subAt + subBytes),
          claims: { tcb_status: status },
        });
        expect(outcome(kind, quote, settings, { ...own, binding })).toMatch(/^EVIDENCE_WRONG_HOLDER/);
        expect(outcome(kind, quote, settings, { ...own, now: Date.UTC(2025, 8) })).toMatch(
          /^EVIDENCE_EXPIRED/,
        );
      },
    );
  },
);
