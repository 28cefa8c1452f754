import { describe, expect, test } from 'vitest';
import { makeLogSigner } from '../../../../test/fakes/audit/log-signer.ts';
import { FakeWitness, witnessPolicyText } from '../../../../test/fakes/audit/witness.ts';
import { signNote } from '../../publish/signers.ts';
import { formatTreeHead } from '../checkpoint.ts';
import { EMPTY_ROOT } from '../hash.ts';
import { ED25519_COSIGNATURE, formatKeyOfType, makeVerifierKey } from '../note.ts';
import { parseWitnessPolicy } from './policy.ts';
import { checkWitnesses, describeQuorumResult } from './quorum.ts';

const signer = makeLogSigner('example.org/log');
const signed = (treeSize: number) =>
  signNote(formatTreeHead({ origin: 'example.org/log', treeSize, rootHash: EMPTY_ROOT }), [signer]);
const note = await signed(1);
const [a, b, c, d] = [new FakeWitness('a'), new FakeWitness('b'), new FakeWitness('c'), new FakeWitness('d')];
const defined = [a, b, c, d].map(({ name, vkey }) => `witness ${name} ${vkey}\n`).join('');
const by = (...some: FakeWitness[]) => note + some.map((witness) => witness.cosign(note, 60)).join('');

describe('witness quorums', () => {
  const twoOfThree = parseWitnessPolicy(witnessPolicyText([a, b, c], 2));

  test('evaluates nested groups correctly for every set of witnesses', () => {
    const policy = parseWitnessPolicy(
      `# ours\n${defined}\n\tgroup x 2 a b c \ngroup y any d\ngroup z all x y\nquorum z\n`,
    );
    for (let set = 0; set < 16; set++) {
      const some = [a, b, c, d].filter((_, bit) => set & (1 << bit));
      expect(checkWitnesses(by(...some), policy).isMet).toBe(some.includes(d) && some.length >= 3);
    }
  });

  test('counts each witness once and ignores an unknown key with the same name', () => {
    const found = checkWitnesses(by(a, a, d, new FakeWitness('b')), twoOfThree);
    expect(found.isMet).toBe(false);
    expect(describeQuorumResult(found)).toBe('cosigned by a (1970-01-01T00:01:00.000Z); not by b, c');
  });

  test('rejects a cosignature of another checkpoint even if the quorum is met', async () => {
    const moved = by(a, b) + c.cosign(await signed(2));
    expect(() => checkWitnesses(moved, twoOfThree)).toThrow('the cosignature of c is wrong');
  });

  test('accepts a checkpoint under `quorum none` without marking it witnessed', () => {
    expect(checkWitnesses(by(a), parseWitnessPolicy(`${defined}quorum none\n`))).toMatchObject({
      isMet: true,
      isWitnessed: false,
    });
  });
});

const renamed = formatKeyOfType(
  makeVerifierKey('e', a.key.publicKey, ED25519_COSIGNATURE),
  ED25519_COSIGNATURE,
);

test.each([
  ['it has no quorum line', ''],
  ['line 6: a second quorum line', 'quorum a\nquorum none'],
  ['line 5: no line above defines x', 'quorum x\ngroup x any a'],
  ['no line above defines none', 'group x any none'],
  ['the name none is taken', 'group none any a'],
  ['the name a is taken', 'group a any b'],
  ['the threshold must be 1 to 1', 'group x 0 a'],
  ['the threshold must be 1 to 2', 'group x 3 a b'],
  ['a is a member of a group already', 'group x any a\ngroup y 2 x a'],
  ['another witness has the same public key', `witness e ${renamed}`],
  ['another log has the same public key', `log ${signer.verifierKey}\nlog ${signer.verifierKey}`],
  ['not an Ed25519 cosignature key', `witness e ${signer.verifierKey}`],
  ['a control character', 'quorum a\r'],
  ['expected log, witness, group or quorum', 'qourum a'],
])('rejects an invalid witness policy: %s', (why, lines) => {
  expect(() => parseWitnessPolicy(`${defined}${lines}\n`)).toThrow(why);
});
