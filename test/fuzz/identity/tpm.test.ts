/** Changed TPM evidence gets a typed refusal with a printable message, and never other claims. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { appraiseTpm, makeActivation } from '../../../broker/identity/tpm/appraise-tpm.ts';
import { createTpmCa, tpmSource } from '../../fakes/identity/ek-certificate.ts';
import { createSoftTpm } from '../../fakes/identity/soft-tpm.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';

const ca = await createTpmCa();
const source = tpmSource(ca);
const tpm = await createSoftTpm(await ca.intermediate());
const [seed, binding, now] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2), Date.now()];
const activation = makeActivation(tpm.keys, seed, source, now);
const good = JSON.parse(String(tpm.evidence({ ...activation, pcrs: source.pcrs }, binding)));
const runs = { numRuns: runsOf(400) };

function expectRefusal(change: object) {
  const content = Buffer.from(JSON.stringify({ ...good, ...change }));
  expect(() => appraiseTpm({ content, binding, now }, seed, source)).toThrow(
    expect.objectContaining({
      reason: expect.stringMatching(/^EVIDENCE_/),
      message: expect.stringMatching(/^[ -~]+$/),
    }),
  );
}

const [leaf, issuer] = good.ekCertificates;

test.each<[string, string, ((text: string) => object)?]>([
  ['akPublic', good.akPublic],
  ['quote', good.quote],
  ['signature', good.signature],
  ['secret', good.secret],
  ['the EK certificate', leaf, (text) => ({ ekCertificates: [text, issuer] })],
  ['its issuer', issuer, (text) => ({ ekCertificates: [leaf, text] })],
])(
  'rejects TPM evidence after any mutation of %s',
  async (field, base64, place = (text) => ({ [field]: text })) => {
    const original = Buffer.from(base64, 'base64');
    const position = fc.nat(original.length - 1);
    const changed = fc.oneof(
      position.map((at) => original.subarray(0, at)),
      fc.tuple(position, fc.nat(255)).map(([at, byte]) => Buffer.from(original.with(at, byte))),
      fc
        .tuple(position, fc.nat(4), fc.uint8Array({ maxLength: 6 }))
        .map(([at, cut, bytes]) =>
          Buffer.concat([original.subarray(0, at), bytes, original.subarray(at + cut)]),
        ),
    );
    await fc.assert(
      fc.property(changed, (bytes) => {
        fc.pre(!bytes.equals(original));
        expectRefusal(place(bytes.toString('base64')));
      }),
      runs,
    );
  },
);

test('rejects TPM evidence in which any field is replaced by an arbitrary JSON value', async () => {
  const field = fc.constantFrom(...Object.keys(good));
  await fc.assert(
    fc.property(field, fc.jsonValue(), (name, value) => expectRefusal({ [name]: value })),
    runs,
  );
});
