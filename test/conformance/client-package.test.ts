// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';

const root = fileURLToPath(new URL('../../', import.meta.url));

describe('the client package', () => {
  test('compiles against only the language features of Node 20', () => {
    const compiler = join(root, 'node_modules/typescript/bin/tsc');
    const options = ['-p', 'tsconfig.client.json', '--noEmit', '--allowImportingTsExtensions'];
    const { lib } = (
      JSON.parse(readFileSync(join(root, 'tsconfig.client.json'), 'utf8')) as {
        compilerOptions: { lib: string[] };
      }
    ).compilerOptions;
    expect(lib).toEqual(['es2023', 'esnext.disposable']);
    expect(execFileSync(process.execPath, [compiler, ...options], { cwd: root, encoding: 'utf8' })).toBe('');
  });
});
