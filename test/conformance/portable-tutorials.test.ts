/** Keeps the first tutorials to commands that also work on macOS, with its BSD tools, LibreSSL and zsh. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { blocksOf, commandsOf } from '../fakes/commands/guide.ts';

const PAGES = [
  'docs/tutorials/quickstart.md',
  'docs/tutorials/first-policy.md',
  'docs/tutorials/client-sdk.md',
];

/** These take the same options on both systems. */
const SAME_PROGRAMS = new Set(['lastmile', 'node', 'npm', 'python3', 'curl', 'ssh-keygen']);

/** The options that GNU and macOS share. Before you add a program or an option, read its macOS manual page. */
const SHARED_OPTIONS: Readonly<Record<string, readonly string[]>> = {
  awk: [],
  cat: [],
  cd: [],
  done: [],
  echo: [],
  export: [],
  for: [],
  mkdir: ['-p'],
  mv: [],
  // After a bare `-i`, BSD sed takes the script for the backup's suffix.
  sed: ['-i.bak'],
};

/** Returns the reasons that a command may fail on macOS. */
function problemsOf(command: string): string[] {
  const withoutHereDocument = command.replace(/<<.*/s, '');
  const unquoted = withoutHereDocument.replaceAll(/'[^']*'|"(?:(?!\$\()[^"])*"/g, 'TEXT');
  const problems = unquoted.split(/\$\(|[|&;]/).flatMap(programProblems);
  if (/\/(proc|sys)\//.test(command)) problems.push('macOS has no /proc or /sys');
  if (/(^|\s)#/.test(unquoted)) problems.push('an interactive zsh has no comments');
  if (/[?[]|(?<!\/)\*/.test(unquoted)) problems.push('zsh refuses a pattern that matches no file');
  return problems;
}

function programProblems(simpleCommand: string): string[] {
  const words = simpleCommand.trim().split(/\s+/);
  const program = words.find((word) => !/^(do$|\w+=|$)/.test(word));
  if (program === undefined || SAME_PROGRAMS.has(program)) return [];
  const shared = SHARED_OPTIONS[program];
  if (shared === undefined) return [`${program} may be missing or different`];
  const options = words.filter((word) => word.startsWith('-'));
  return options.filter((option) => !shared.includes(option)).map((option) => `${program} ${option}`);
}

test.each(PAGES)('%s uses only commands that also work on macOS', (page) => {
  const markdown = readFileSync(new URL(`../../${page}`, import.meta.url), 'utf8');
  const scripts = blocksOf(markdown).filter(({ language }) => language === 'sh');
  // `commandsOf` drops lines of comment, which zsh would run.
  const commands = scripts.flatMap(({ text }) => commandsOf(text.replaceAll(/^#/gm, ' #')));
  expect(commands.length).toBeGreaterThan(5);
  expect(commands.flatMap((line) => problemsOf(line).map((problem) => `${line}: ${problem}`))).toEqual([]);
});

test.each([
  ["sed -i '/windows:/d' policy.yaml", 'sed -i'],
  ['mkdir --parents a/b', 'mkdir --parents'],
  ['cat message.txt | sha256sum', 'sha256sum may be missing'],
  ['timeout 5 lastmile status', 'timeout may be missing'],
  ['echo "$(date -d tomorrow)"', 'date may be missing'],
  ['for name in a b; do openssl pkeyutl -rawin; done', 'openssl may be missing'],
  ['cat /proc/cpuinfo', 'no /proc'],
  ['npm start # serves', 'no comments'],
  ['curl http://127.0.0.1:3000/orders?id=17', 'matches no file'],
])('refuses `%s`', (command, problem) => {
  expect(problemsOf(command)).toEqual([expect.stringContaining(problem)]);
});
