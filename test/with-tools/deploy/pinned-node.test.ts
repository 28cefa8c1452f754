import { existsSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import pinned from '../../../deploy/release/node.json' with { type: 'json' };
import { fetchNode } from '../../../deploy/release/pinned-node.ts';

test("a Node with another digest than the pin's is not unpacked", async () => {
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-pinned-node-'));
  const integrity = { x64: pinned.integrity.arm64, arm64: pinned.integrity.x64 };
  await expect(fetchNode(scratch.path, { ...pinned, integrity })).rejects.toMatchObject({
    reason: 'DIGEST_MISMATCH',
  });
  expect(existsSync(join(scratch.path, 'package'))).toBe(false);
});
