import { mkdtempDisposableSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { CliContext } from '../shared/context.ts';
import * as attributes from './file-attributes.ts';
import { writeOutput } from './files.ts';

afterEach(() => vi.restoreAllMocks());

describe.runIf(process.platform === 'linux').each([
  ['GNU cp', true],
  ['no program that can link an open file', false],
])('a streamed secret, with %s', (_, canLink) => {
  it.each([[[]], [['plain']]])('has no name until it is complete, beside the files %j', async (existing) => {
    const link = vi.spyOn(attributes, 'linkOpenFile');
    if (!canLink) link.mockResolvedValue(false);
    using directory = mkdtempDisposableSync(join(tmpdir(), 'lastmile-secret-'));
    const file = join(directory.path, 'plain');
    if (existing.length > 0) writeFileSync(file, 'old', { mode: 0o600 });
    let meanwhile: string[] | undefined;
    async function* plaintext() {
      yield Buffer.from('first ');
      meanwhile = readdirSync(directory.path);
      yield Buffer.from('second');
    }

    expect(await writeOutput({ cwd: directory.path } as CliContext, 'plain', plaintext(), 0o600)).toBe(12);
    expect(meanwhile).toEqual(existing);
    expect(link).toHaveResolvedWith(canLink);
    expect(readdirSync(directory.path)).toEqual(['plain']);
    expect(readFileSync(file, 'utf8')).toBe('first second');
    expect(statSync(file).mode & 0o777).toBe(0o600);
  });
});
