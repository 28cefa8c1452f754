// @module-tag heavy

/** Fuzzes the Nitro, DCAP and SEV-SNP parsers: every input yields the signed measurements or a printable `EVIDENCE_*` failure. */

import { encode } from 'cborg';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { Failure } from '../../../broker/common/errors/failure.ts';
import { decodeCbor } from '../../../broker/identity/enclave/cbor.ts';
import { appraiseIntel } from '../../../broker/identity/enclave/intel.ts';
import { appraiseNitro } from '../../../broker/identity/enclave/nitro.ts';
import { appraiseSnp } from '../../../broker/identity/enclave/snp.ts';
import { createIntel, createNitro } from '../../fakes/identity/enclaves.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';
import { createSnp, snpEvidence } from '../../fakes/snp.ts';

const runs = (full: number) => ({ numRuns: runsOf(full) });
const binding = Buffer.alloc(32, 7);
const evidence = (content: Buffer) => ({ content, binding, now: Date.now() });
const nitro = await createNitro();
const nitroSource = { name: 'nitro', type: 'nitro', roots: [nitro.root], require: {}, pcrs: [0, 1] } as const;

/** Overwrites, inserts or removes a few bytes, or truncates. */
const mutationsOf = (original: Buffer) =>
  fc
    .tuple(
      fc.noBias(fc.nat(original.length - 1)),
      fc.uint8Array({ maxLength: 3 }),
      fc.constantFrom('overwrite', 'overwrite', 0, 1, Infinity),
    )
    .map(([at, put, cut]) =>
      Buffer.concat([
        original.subarray(0, at),
        put,
        original.subarray(at + (cut === 'overwrite' ? put.length : cut)),
      ]),
    );

/** Returns undefined for a well-formed refusal. */
function resultOf(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    expect(`${error.reason} ${error.message}`).toMatch(/^EVIDENCE_[A-Z_]+ [ -~]{10,200}$/);
    return undefined;
  }
}

test('the CBOR decoder either decodes arbitrary bytes or throws a typed error', async () => {
  const byte = fc.oneof(
    fc.nat(255),
    fc.constantFrom(0x5f, 0x7f, 0x9f, 0xbf, 0xff, 0x81, 0xa1, 0x41, 0x61, 0x9b),
  );
  await fc.assert(
    fc.property(
      fc.array(byte, { maxLength: 40 }),
      (bytes) => void resultOf(() => decodeCbor(Buffer.from(bytes), 'the input')),
    ),
    runs(5000),
  );
});

test('a mutated Nitro attestation document is rejected or yields the original enclave measurements', async () => {
  const document = nitro.document(binding);
  const expected = appraiseNitro(evidence(document), nitroSource);
  await fc.assert(
    fc.property(mutationsOf(document), (content) => {
      expect([undefined, expected]).toContainEqual(
        resultOf(() => appraiseNitro(evidence(content), nitroSource)),
      );
    }),
    runs(1000),
  );
});

test('a signed Nitro payload with changed bytes or fields of any type causes no internal error', async () => {
  const names = fc.constantFrom('module_id', 'digest', 'pcrs', 'certificate', 'cabundle', 'nonce');
  const value = fc.oneof(fc.jsonValue({ maxDepth: 2 }), fc.uint8Array(), fc.array(fc.uint8Array()));
  const payloads = fc.oneof(
    mutationsOf(nitro.payload(binding)),
    fc.dictionary(names, value, { maxKeys: 2 }).map((fields) => nitro.payload(binding, fields)),
    value.map((each) => encode(each)),
  );
  await fc.assert(
    fc.property(
      payloads,
      (payload) => void resultOf(() => appraiseNitro(evidence(nitro.seal(payload)), nitroSource)),
    ),
    runs(1000),
  );
});

test.each(['sgx', 'tdx'] as const)(
  'a mutated %s quote or collateral is rejected or yields the original enclave measurements',
  async (type) => {
    const intel = await createIntel(type);
    const source = {
      name: type,
      type,
      roots: [intel.root],
      require: {},
      tcbStatuses: ['UpToDate'],
      collateral: [],
    };
    const collateral = await intel.collateral();
    const wrap = (quote: Buffer) =>
      Buffer.from(JSON.stringify({ quote: quote.toString('base64'), collateral }));
    const quote = intel.quote(binding);
    const expected = appraiseIntel(evidence(wrap(quote)), source);
    await fc.assert(
      fc.property(fc.oneof(mutationsOf(quote).map(wrap), mutationsOf(wrap(quote))), (content) => {
        expect([undefined, expected]).toContainEqual(
          resultOf(() => appraiseIntel(evidence(content), source)),
        );
      }),
      runs(150),
    );
  },
);

test('mutated SEV-SNP evidence is either rejected or yields the original measurements', async () => {
  const snp = await createSnp();
  const source = { name: 'vms', type: 'snp', roots: [snp.root], intermediates: [], require: {} } as const;
  const report = snp.report(binding);
  const [leaf, ...issuers] = snp.certificates;
  const expected = appraiseSnp(evidence(snp.evidence(binding)), source);
  const mutated = fc.oneof(
    mutationsOf(snp.evidence(binding)),
    mutationsOf(report).map((bytes) => snpEvidence(bytes, snp.certificates)),
    mutationsOf(Buffer.from(leaf!, 'base64')).map((der) =>
      snpEvidence(report, [der.toString('base64'), ...issuers]),
    ),
  );
  await fc.assert(
    fc.property(mutated, (content) => {
      expect([undefined, expected]).toContainEqual(resultOf(() => appraiseSnp(evidence(content), source)));
    }),
    runs(1000),
  );
});
