import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { LastmileError } from '../../../client/transport/errors.ts';
import { MAX_PROPOSAL_BYTES } from '../policy/proposal.ts';
import { deliver } from './delivery.ts';
import type { Instance } from './instance.ts';

const ACTIVE = Buffer.from('version: 1\n');
const LARGE = Buffer.concat([ACTIVE, Buffer.alloc(MAX_PROPOSAL_BYTES, '\n')]);

async function onHost(admin = async (_method: string): Promise<object> => ({})) {
  const directory = await mkdtemp(join(tmpdir(), 'delivery-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const file = join(directory, 'policy.yaml');
  await writeFile(file, ACTIVE);
  const client = { admin };
  const parts = { client, context: {}, config: { policy: file }, policy: ACTIVE, activePolicy: ACTIVE };
  return { file, instance: { ...parts, steps: new Set() } as unknown as Instance };
}

it('writes a policy that is too large to send into the file', async () => {
  const { file, instance } = await onHost();
  await deliver(instance, { content: LARGE, weakened: () => [] }, 'r');
  expect((await readFile(file)).equals(LARGE)).toBe(true);
  expect([...instance.steps]).toEqual(['lastmile policy reload']);
});

it('does not skip the votes of a quorum that way', async () => {
  const { file, instance } = await onHost();
  const edited = { content: LARGE, weakened: () => ['release'] };
  await expect(deliver(instance, edited, 'r')).rejects.toThrow('needs the votes of release');
  expect((await readFile(file)).equals(ACTIVE)).toBe(true);
});

it('cites no line of the draft if the broker refuses it', async () => {
  const issue = { file: 'policy', line: 74, column: 9, path: 'rules[3].limits', message: 'set `epoch: 2`' };
  const { instance } = await onHost(async (method) => {
    if (method === 'CheckPolicy') return { issues: [{ ...issue, expected: '', nearest: '' }] };
    throw new LastmileError('REQUEST_INVALID', 'policy.yaml:74:9: set `epoch: 2`', { performed: 'no' });
  });
  const edited = { content: Buffer.from('version: 1 # next\n'), weakened: () => [] };
  await expect(deliver(instance, edited, 'r')).rejects.toThrow(/:\nrules\.limits: set `epoch: 2`$/);
});
