import { expect, it } from 'vitest';
import { lookUp } from '../../../evidence/find/lookup.ts';
import { requestIdClaiming } from '../../../proto/file-claim.ts';

const FILE = Buffer.alloc(32, 1);

it.each([
  ['claimed', 'other content', false],
  ['made', FILE.toString('base64url'), false],
  ['not-found', FILE.toString('base64url'), true],
])("a signer's claim about a file is no proof: the verdict is %s", async (verdict, signed, isSignature) => {
  const entry = {
    kind: 'key-use',
    operation: 'sign',
    leaf: 0,
    performed: 'yes',
    request: Buffer.from(requestIdClaiming(FILE)).toString('base64url'),
    input: { kind: 'message', sha256: signed },
    output: { sha256: 'a signature' },
  };
  const log = { page: async () => ({ entries: [{ leafIndex: 0, entry }], logSize: 1, prunedBefore: 0 }) };
  const sought = {
    name: 'app.tar',
    input: [FILE.toString('base64url')],
    output: [],
    artifact: [FILE.toString('hex')],
    isSignature,
  };
  expect((await lookUp(log, [sought], {})).findings).toMatchObject([{ verdict }]);
});
