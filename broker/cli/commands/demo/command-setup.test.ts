import { existsSync } from 'node:fs';
import { expect, test } from 'vitest';
import { commandSetup } from './command-setup.ts';

const INSTALLED = 'file:///opt/lastmile/dist/broker/cli/commands/demo/command-setup.js';

test("a clone's demo names the directory that holds the command", () => {
  const [, directory] = /^export PATH='?(.*?)'?:"\$PATH"$/.exec(commandSetup({}).join('\n'));
  expect(existsSync(`${directory}/lastmile`)).toBe(true);
});

test("a space in the clone's path is quoted", () => {
  const module = 'file:///my%20clone/broker/cli/commands/demo/command-setup.ts';
  expect(commandSetup({ npm_command: 'start' }, module)).toEqual([
    `export PATH='/my clone/deploy/bin':"$PATH"`,
  ]);
});

test("an installation that npx started names the project's commands", () => {
  expect(commandSetup({ npm_command: 'exec' }, INSTALLED)).toEqual([
    'export PATH="$PWD/node_modules/.bin:$PATH"',
  ]);
});

test('an installed command needs no line', () => {
  expect(commandSetup({}, INSTALLED)).toEqual([]);
});
