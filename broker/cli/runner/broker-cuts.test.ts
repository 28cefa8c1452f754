import { Writable } from 'node:stream';
import { Command } from 'commander';
import { expect, test } from 'vitest';
import { ControlClient } from '../../client/control-client.ts';
import { CONTROL } from './connections.ts';
import { commandsOf } from './runner.ts';

const CONNECTION = '--control 127.0.0.1:1 --broker-id b --certificate c --private-key k --trust-bundle t';

/** Runs a command that ignores every cut. Each call is a service, a method, a request and its response. */
async function printed(calls, declared = {}) {
  let text = '';
  const stdout = new Writable({
    write(chunk, _encoding, done) {
      text += chunk;
      done();
    },
  });
  const responses = calls.map((call) => call[3]);
  const unary = async ({ response }) => response.decode(response.encode(responses.shift()));
  const connectControl = async () => new ControlClient({ unary, close: () => undefined });
  const program = new Command();
  commandsOf(program, { stdout, env: {}, cwd: '/', connectControl })('ask', {
    description: '',
    examples: [''],
    connection: CONTROL,
    async run(client) {
      for (const [service, method, request] of calls) await client[service](method, request);
    },
    ...declared,
  });
  await program.parseAsync(['ask', ...CONNECTION.split(' ')], { from: 'user' });
  return text;
}

const budgets = (omitted) => ['admin', 'ListBudgets', {}, { omitted }];
const page = (before, continueBefore) => ['admin', 'ListCertificates', { before }, { continueBefore }];
const OLDER = 'not included: older certificates\n';

test.each([
  ['a whole list', [budgets(0)], ''],
  ['a cut list', [budgets(7)], 'not included: counters (7)\n'],
  ['a cut list and then a whole one', [budgets(7), budgets(0)], 'not included: counters (7)\n'],
  ['some pages', [page(0, 9), page(9, 4)], OLDER],
  ['all pages', [page(0, 9), page(9, 4), page(4, 0)], ''],
  ['all pages of only one of two lists', [page(0, 9), page(0, 4), page(4, 0)], OLDER],
  ['one entry as a probe', [['audit', 'Query', { limit: 1 }, { continueBefore: 5 }]], ''],
])('says what is missing after a command read %s', async (_name, calls, text) => {
  expect(await printed(calls)).toBe(text);
});

test("prefers the command's own words for the same cut", async () => {
  const omissions = () => [{ what: 'counters', advice: 'raise --limit' }];
  expect(await printed([budgets(7)], { omissions })).toBe('not included: counters; raise --limit\n');
});
