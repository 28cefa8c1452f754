import { Command } from 'commander';
import { expect, test } from 'vitest';
import { filterFromOptions, withFilterOptions } from './filter-options.ts';

const command = (...args: string[]) => withFilterOptions(new Command()).parse(args, { from: 'user' });

test('the help of --file-digest and of --artefact each names the other', () => {
  const help = (flag: string) => command().options.find(({ flags }) => flags.startsWith(flag))!.description;
  expect(help('--file-digest')).toContain('--artefact');
  expect(help('--artefact')).toContain('--file-digest');
});

test('--artifact with a name suggests --artefact', () => {
  expect(() => filterFromOptions(command('--artifact', 'app.jar'))).toThrow(
    expect.objectContaining({ advice: expect.stringContaining('--artefact') }),
  );
});

test.each(['--file-digest', '--artifact'])('%s filters by digest', (flag) => {
  expect(filterFromOptions(command(flag, 'ab'.repeat(32)))).toEqual({ artifact: ['ab'.repeat(32)] });
});
