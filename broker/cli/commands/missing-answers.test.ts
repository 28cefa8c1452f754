import { afterAll, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());

it.each([
  ['audit checkpoint', 'GetCheckpoint', { checkpoint: 'note' }, 'no verifier key'],
  ['receipt 7 --as payments --entry 7.json', 'GetReceipt', { receipt: 'proof' }, 'no entry'],
  ['audit query', 'Query', { entries: [{ entry: Buffer.from('{}') }], total: 0 }, 'more entries than match'],
])('`%s` fails if the answer to %s lacks a field', async (line, method, answer, problem) => {
  cli.answers(method, answer);
  expect(await cli.run(line.split(' '))).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining(problem),
  });
});
