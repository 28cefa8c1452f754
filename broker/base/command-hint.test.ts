import { expect, it } from 'vitest';
import { lastmileLine, shellPath, withOptions } from './command-hint.ts';

it('repeats an option for each value of an array, and quotes each', () => {
  expect(lastmileLine`cluster go-on --without ${['a', 'b c']} --reason ${7}`).toBe(
    "lastmile cluster go-on --without a --without 'b c' --reason 7",
  );
});

it('keeps names that start with a dash out of the options, also when options are added', () => {
  const line = lastmileLine`keys destroy ${['a -- b', '-k']} --token ${['-V', 'b']}`;
  expect(withOptions(line, { without: ['--', 'c'], yes: true, json: false })).toBe(
    "lastmile keys destroy --token=-V --token b --without=-- --without c --yes -- 'a -- b' -k",
  );
});

it('keeps a path from being an option of another program', () => {
  expect(['-R x', '/a'].map(shellPath)).toEqual(["'./-R x'", '/a']);
});

it('takes no name for the reason or its placeholder', () => {
  const line = lastmileLine`keys destroy ${["'…'", '--reason']} --token ${'--reason'} --reason '…'`;
  expect(withOptions(line, { yes: true })).toBe(
    "lastmile keys destroy --token=--reason --yes --reason '…' -- ''\\''…'\\''' --reason",
  );
});
