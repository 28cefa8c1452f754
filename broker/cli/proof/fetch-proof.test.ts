import { expect, it, vi } from 'vitest';
import { formatTlogProof } from '../../audit/tlog/tlog-proof.ts';
import { proofOfSignature } from './fetch-proof.ts';

const FIRST = { origin: 'one', opened: 1, votes: [2], manifest: 'aa' };

/** Returns the proof from a broker whose use cites this approval, and how often it sent the approval. */
async function fetchFrom({ origin, ...cited }, leafIndex, earlier?) {
  const logged = (entry) => ({
    entry: Buffer.from(JSON.stringify(entry)),
    receipt: formatTlogProof({ leafIndex, hashes: [], checkpoint: `${origin}\n9\n` }),
  });
  const use = logged({ leafIndex, inputs: { approval: { id: 'id', ...cited } } });
  const approval = vi.fn(() => ({
    approvalRequest: logged(cited.opened),
    votes: cited.votes.map(logged),
    manifest: cited.manifest,
  }));
  const call = async (_method, { withApproval }) => ({ ...use, ...(withApproval && approval()) });
  const proof = await proofOfSignature({}, { call }, { log: { origin, leafIndex } }, undefined, earlier);
  return { proof, approvals: approval.mock.calls.length };
}

it('fetches an approval once for the signatures that cite it', async () => {
  const { proof: earlier } = await fetchFrom(FIRST, 3);
  const { proof, approvals } = await fetchFrom(FIRST, 4, earlier);
  expect(approvals).toBe(0);
  expect(proof).toMatchObject({
    votes: earlier.votes,
    use: { entry: expect.stringContaining('"leafIndex":4') },
  });
});

it.each([{ origin: 'two' }, { opened: 0 }, { votes: [3] }, { manifest: 'bb' }])(
  'fetches the approval again for a use with %o',
  async (change) => {
    const { proof: earlier } = await fetchFrom(FIRST, 3);
    const other = { ...FIRST, ...change };
    expect(await fetchFrom(other, 4, earlier)).toEqual(await fetchFrom(other, 4));
  },
);
