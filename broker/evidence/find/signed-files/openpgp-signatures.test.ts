import { expect, test } from 'vitest';
import { writePackets } from '../../../client/agent/openpgp/packets.ts';
import { mpi } from '../../../proto/openpgp-format.ts';
import { signaturesIn } from '../signature-file.ts';

const number = (bytes, zeros) => Buffer.alloc(bytes, 7).fill(0, 0, zeros);
const packet = (algorithm, integers) =>
  writePackets([
    { tag: 2, body: Buffer.concat([Buffer.of(4, 0, algorithm, 8), Buffer.alloc(6), ...integers.map(mpi)]) },
  ]);

test.each([
  ['RSA', 1, [number(256, 2)]],
  ['P-256', 19, [number(32, 1), number(32, 0)]],
  ['P-521', 19, [number(66, 1), number(66, 2)]],
])('restores the leading zeros of an OpenPGP signature with %s', (_name, algorithm, integers) => {
  const [raw] = signaturesIn(Buffer.concat(integers));
  expect(signaturesIn(packet(algorithm, integers))[0]!.digests).toEqual(
    expect.arrayContaining([...raw!.digests]),
  );
});

test('reports a truncated OpenPGP signature as bad input', () => {
  expect(() => signaturesIn(packet(1, [number(256, 0)]).subarray(0, 200))).toThrow('truncated');
});
