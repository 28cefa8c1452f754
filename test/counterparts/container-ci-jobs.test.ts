/** Lints the workflow of docs/tutorials/test-in-ci.md. images.test.ts runs the shell steps of both jobs on that page. */

import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { Guide } from '../fakes/commands/guide.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart, ROOT, run } from './support.ts';

counterpart('actionlint', [MICROMAMBA], () => {
  let bin: string;
  beforeAll(async () => {
    bin = await condaBin('actionlint=1.7.12', 'shellcheck=0.11.0');
  });

  function lint(fill: Record<string, string> = {}) {
    const input = new Guide('docs/tutorials/test-in-ci.md', { cwd: ROOT }).take('GitHub Actions', fill);
    return run(join(bin, 'actionlint'), ['-shellcheck', join(bin, 'shellcheck'), '-'], { input });
  }

  test("accepts the CI tutorial's workflow", async () => {
    expect(await lint()).toEqual({ code: 0, stdout: '', stderr: '' });
  });

  test.each([
    ['an expression', { 'github.token': 'github.tokn' }, '[expression]'],
    ['a shell step', { '"$LASTMILE_IMAGE"': '$LASTMILE_IMAGE' }, '[shellcheck]'],
  ])('rejects the workflow with a mistake in %s', async (_, fill, rule) => {
    expect(await lint(fill)).toMatchObject({ code: 1, stdout: expect.stringContaining(rule) });
  });
});
