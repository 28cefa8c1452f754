/** Tests that the guide runner detects errors in a document. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { Guide, missingFrom, type Reader } from '../fakes/commands/guide.ts';

const cwd = mkdtempSync(join(tmpdir(), 'lastmile-guide-'));
afterAll(() => rmSync(cwd, { recursive: true }));

const block = (language: string, text: string): string => `\`\`\`${language}\n${text}\n\`\`\`\n\n`;

function guideOf(markdown: string, reader: Partial<Reader> = {}): Guide {
  writeFileSync(join(cwd, 'guide.md'), markdown);
  return new Guide(join(cwd, 'guide.md'), { cwd, ...reader });
}

test('runs a block as one shell session, with variables, here-documents and continued lines', async () => {
  const commands =
    '# a comment\nmkdir in\ncd in\nNAME=WHO\ncat > file <<EOF\nto $NAME\n\nEOF\necho \\\n  "$(cat file)" "$PWD"';
  const guide = guideOf(block('sh', commands), { fill: { WHO: 'alice' } });
  expect(await guide.follow()).toBe(`to alice ${cwd}/in\n`);
});

test("selects a guide's code blocks by heading, including blocks inside lists, and reports the blocks that were not used", async () => {
  const listed = block('sh', 'echo two').replaceAll(/^(?=.)/gm, '   ');
  const guide = guideOf(
    `# All\n## One\n${block('', 'echo one')}## Two\n### Inner\n1. Do:\n\n${listed}${block('yaml', 'a: 1')}`,
  );
  expect(await guide.follow('Two')).toBe('two\n');
  await expect(guide.follow('Three')).rejects.toThrow('no block left');
  expect(guide.left()).toEqual([expect.stringMatching(/:3: echo one$/), expect.stringMatching(/: a: 1$/)]);
  expect([guide.take('Two'), await guide.next(), guide.left()]).toEqual(['a: 1', 'one\n', []]);
});

test('ignores diagrams', async () => {
  const diagram = block('mermaid', 'flowchart LR\n  a --> b');
  const guide = guideOf(diagram + block('sh', 'echo one') + diagram + block('sh', 'echo two'));
  expect([await guide.follow(), guide.left()]).toEqual(['one\ntwo\n', []]);
});

test.each([
  ['false\ntrue', '', 'ended with 1'],
  ['false | true', '', 'ended with 1'],
  ['echo "$UNSET"', '', 'unbound variable'],
  ['true', '[exit code 3]', 'ended with 0'],
  ['echo not-serving', 'serving', 'quotes\nserving'],
  ['lastmile sgin', '', 'ended with 2'],
])(
  'the documentation test runner fails a guide whose commands are %j and whose documented output is %j',
  async (commands, quote, why) => {
    await expect(guideOf(block('sh', commands) + block('text', quote)).next()).rejects.toThrow(why);
  },
);

test('accepts a documented exit code, and passes a stubbed command to its stub', async () => {
  const guide = guideOf(block('sh', 'systemctl stop x\nexit 3') + block('text', 'stop x\n[exit code 3]'), {
    instead: { systemctl: (command) => command },
  });
  expect(await guide.next()).toBe('systemctl stop x');
});

test('runs each line of a chain as a command, and a continued pipeline as one', async () => {
  const guide = guideOf(block('sh', 'systemctl stop x &&\necho a |\n  tr a b ||\n{ echo FAILED; false; }'), {
    instead: { systemctl: (command) => `${command}\n` },
  });
  expect(await guide.next()).toBe('systemctl stop x\nb\n');
});

test('pastes the end of a block into an interactive shell that goes on after a failure', async () => {
  const guide = guideOf(
    block('sh', 'echo skipped\nfalse\nfalse | true && [[ $- = *i* ]] && echo on >&2\n(exit 3)'),
  );
  expect(await guide.paste('false')).toEqual({ code: 3, printed: 'on\n' });
});

test('refuses a pasted block that closes the shell', async () => {
  await expect(guideOf(block('sh', 'set -e\nfalse')).paste('set')).rejects.toThrow('ended the shell');
});

test.each([
  ['a  b\nc 2026-01-01T00:00:00Z 0123456789abcdef', 'a\nb\n… 2027-02-02T10:00:00.5Z ffffffffffff', undefined],
  ['a\nb', 'b\na', 'a'],
  ['a\nb', 'a…b', 'a…b'],
  ['3 keys', '2 keys', '2 keys'],
])(
  "comparing a command's actual output %j with a guide's expected output %j reports the unmatched text as %j",
  (printed, quote, missing) => {
    expect(missingFrom(printed, quote)).toBe(missing);
  },
);
