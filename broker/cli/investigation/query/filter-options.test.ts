import { Command } from 'commander';
import { expect, test } from 'vitest';
import { addOptions } from '../../shared/options.ts';
import { FILTER_OPTIONS, filterFromOptions } from './filter-options.ts';

const command = (...args: string[]) =>
  addOptions(new Command(), FILTER_OPTIONS).parse(args, { from: 'user' });

test('the help of --file-digest and of --artefact each names the other', () => {
  const help = (flag: string) => command().options.find(({ flags }) => flags.startsWith(flag))!.description;
  expect(help('--file-digest')).toContain('--artefact');
  expect(help('--artefact')).toContain('--file-digest');
});

test('the digest filter --artifact rejects a file name, and suggests the name filter --artefact', () => {
  expect(() => filterFromOptions(command('--artifact', 'app.jar'))).toThrow(
    expect.objectContaining({ advice: expect.stringContaining('--artefact') }),
  );
});

test.each(['--file-digest', '--artifact'])(
  "the option %s filters audit entries by a file's digest",
  (flag) => {
    expect(filterFromOptions(command(flag, 'ab'.repeat(32)))).toEqual({ artifact: ['ab'.repeat(32)] });
  },
);
