import { afterAll, beforeAll, expect, test } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

function run(words, answer) {
  shell.broker.answers.set('ListFindings', () => ({ state: 'running', origin: 'one', ...answer }));
  return shell.run(['findings', ...words]);
}

test('`findings list` prints "No open findings" and exits 0 when there are none', async () => {
  expect(await run(['list'], {})).toMatchObject({
    code: 0,
    out: expect.stringContaining('No open findings'),
  });
});

test.each([
  [{ otherOrigins: ['two'] }, 'Findings of two are not listed'],
  [{ state: 'stalled', problems: ['no progress'] }, 'warning: no progress'],
])(
  "`findings list` and `findings show` exit 5 (incomplete) if the broker's response %j means that findings may be missing",
  async (answer, text) => {
    expect(await run(['list'], answer)).toMatchObject({ code: 5, out: expect.stringContaining(text) });
    expect((await run(['show', 'canary-1'], answer)).code).toBe(5);
  },
);

test.each([[['list']], [['show', 'canary-1']]])(
  'the findings subcommand %j wraps its output at 100 columns and escapes control characters',
  async (words) => {
    const text = `\u001b[2J\nforged: ${'word '.repeat(60)}${'x'.repeat(250)} end`;
    const finding = {
      id: 'canary-1',
      workload: `spiffe://example.org/${'a'.repeat(200)}`,
      text,
      acknowledged: true,
    };
    const { out } = await run(words, { findings: [finding] });
    expect(out.split('\n').filter((line) => line.length > 100 || line.startsWith('forged'))).toEqual([]);
    expect(out).not.toContain('\u001b');
    expect(out.replaceAll(/\s/g, '')).toContain(`${'word'.repeat(60)}${'x'.repeat(250)}end`);
  },
);

test.each([[['list']], [['show', 'canary-1']]])(
  'the findings subcommand %j says whether a finding was acknowledged as misuse',
  async (words) => {
    for (const misuse of [true, false]) {
      const { out } = await run(words, { findings: [{ id: 'canary-1', acknowledged: true, misuse }] });
      expect(out.includes('acknowledged as misuse')).toBe(misuse);
    }
  },
);

test.each([true, false])(
  '`findings show` offers the response to a theft before learning the use as normal (frozen: %s)',
  async (frozen) => {
    const { out } = await run(['show', 'canary-1'], {
      findings: [{ id: 'canary-1', workload: 'w', frozen }],
    });
    const [theft, normal] = out.split('Only if the owner confirms');
    expect(theft.match(/lastmile (findings|unfreeze).*/g)).toEqual([expect.stringContaining('--misuse')]);
    expect(theft.includes('lastmile freeze workload w')).toBe(!frozen);
    expect(normal).toContain('findings acknowledge canary-1 --reason');
    expect(normal.includes('lastmile unfreeze workload w')).toBe(frozen);
  },
);

test('`findings show` counts the occurrences for which it cites no entry', async () => {
  shell.answers('Query', {});
  const seen = (count: number) => ({ findings: [{ id: 'canary-1', count, leaves: [1, 2] }] });
  expect((await run(['show', 'canary-1'], seen(2))).out).not.toContain('not included');
  expect((await run(['show', 'canary-1'], seen(30))).out).toContain('not included: further occurrences (28)');
  const { out } = await run(['show', 'canary-1', '--json'], seen(30));
  expect(JSON.parse(out)).toMatchObject({ id: 'canary-1', omissions: [{ count: 28 }] });
});
