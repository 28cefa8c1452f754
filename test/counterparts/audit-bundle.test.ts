import { mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { type SampleBundle, sampleBundle } from '../fakes/audit/sample-bundle.ts';
import { tamperedBundles } from '../fakes/audit/tampered-bundle.ts';
import { built, counterpart, GO, goInstall, HERE, type Ran, run } from './support.ts';

const MODULE = join(HERE, 'bundle');

counterpart('audit bundle verification in Go with golang.org/x/mod', [GO], () => {
  let tools: string;
  let sample: SampleBundle;
  beforeAll(async () => {
    tools = await built(
      'audit-bundle',
      [MODULE],
      async (place) => void (await goInstall(MODULE, place, '.')),
    );
    sample = await sampleBundle();
  });

  async function verify(bytes: Uint8Array): Promise<Ran> {
    await using scratch = await mkdtempDisposable(join(tmpdir(), 'lastmile-bundle-'));
    const file = join(scratch.path, 'bundle');
    await writeFile(file, bytes);
    const witnesses = sample.witnesses.flatMap(({ vkey }) => ['-witness', vkey]);
    return await run(join(tools, 'bundle'), ['-origins-key', sample.trust.originsKeys, ...witnesses, file]);
  }

  test('accepts a bundle with two logs, a key rotation and three witnesses', async () => {
    expect(await verify(sample.bytes)).toMatchObject({
      code: 0,
      stdout: 'log.example.org/a 6\nlog.example.org/b 1\n',
    });
  });

  test('rejects a bundle with any tampered part', async () => {
    for (const { what, bytes } of tamperedBundles(sample.bytes))
      expect(await verify(bytes), what).toMatchObject({ code: 1, stdout: expect.stringContaining('FAILED') });
  });
});
