/** Compares sets of ciphertexts by the sums of their SHA-256 digests, modulo 2^256. */

/** Bounds a search to some tens of milliseconds. It is enough to try every subset of 16 digests. */
const MAX_STEPS = 65_536;
const MAX_DEPTH = 32;

export function digestAsNumber(digest: string): bigint {
  return BigInt(`0x${Buffer.from(digest, 'base64url').toString('hex')}`);
}

export function sumOf(numbers: readonly bigint[]): bigint {
  const sum = numbers.reduce((all, one) => all + one, 0n);
  return BigInt.asUintN(256, sum);
}

/** True if `size` of the `digests` add up to `sum`. False if none do, or if the bounded search does not find them. */
export function hasSubset(digests: readonly bigint[], size: number, sum: bigint): boolean {
  if (size < 0 || size > digests.length) return false;
  if (size === 0) return sumOf([sum]) === 0n;
  // It is quicker to find the few digests that a large subset leaves out.
  if (size > digests.length / 2) return hasSubset(digests, digests.length - size, sumOf(digests) - sum);
  if (size > MAX_DEPTH) return false;
  const lastIndex = new Map(digests.map((digest, index) => [digest, index]));
  let steps = 0;
  const search = (from: number, left: number, rest: bigint): boolean => {
    if (left === 1) return (lastIndex.get(sumOf([rest])) ?? -1) >= from;
    for (let index = from; index <= digests.length - left && steps < MAX_STEPS; index++) {
      steps++;
      if (search(index + 1, left - 1, rest - (digests[index] ?? 0n))) return true;
    }
    return false;
  };
  return search(0, size, sum);
}
