import { rmSync, symlinkSync } from 'node:fs';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { buildProgram } from '../program.ts';
import { FILE_ARGUMENTS } from './dashed-files.ts';

const cli = await CommandLine.start();
afterAll(() => cli.stop());
const NOT_FILES =
  `bytes digest id key key@version kind leaf name origin plan pool reference selector serial shell signal
  spiffe-id subject token token=serial vkey workload`.split(/\s+/);
const REFUSED = { code: 2, out: '', err: expect.stringContaining('put ./ before') };

function danglingLink(name) {
  symlinkSync('absent', cli.path(name));
  onTestFinished(() => rmSync(cli.path(name)));
}

it('knows of every argument whether it is a file', async () => {
  const namesIn = (command) => [
    ...command.registeredArguments.map((argument) => argument.name()),
    ...command.commands.flatMap(namesIn),
  ];
  const names = new Set(namesIn(await buildProgram({ cwd: cli.cwd, env: {} })));
  expect(names).toEqual(new Set([...FILE_ARGUMENTS, ...NOT_FILES]));
});

it.each(['-V', '--help', '--', '-', '--json', '--trust=.t'])('refuses a file called %s', async (name) => {
  danglingLink(name);
  for (const command of ['verify k', 'policy check', 'audit find --file a']) {
    expect(await cli.run([...command.split(' '), name, '--help'])).toMatchObject(REFUSED);
  }
});

it('accepts such a name after `--`, and in a command that takes no files', async () => {
  danglingLink('--help');
  expect((await cli.run(['policy', 'check', '--', '--help'])).err).not.toContain('put ./ before');
  expect(await cli.run(['whoami', '--help'])).toMatchObject({ code: 0 });
});

it('refuses a second trust file', async () => {
  expect(await cli.run('verify k a --trust t --trust=u'.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining('--trust is given twice'),
  });
});
