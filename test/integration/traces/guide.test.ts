import { appendFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { MAIN, startInstance } from '../../fakes/instance/instance.ts';
import { Collector } from './collector.ts';

it('docs/guides/monitoring.md enables tracing on a running broker and records a trace', async () => {
  const collector = new Collector();
  await collector.listen();
  onTestFinished(() => collector.close());
  const { directory, stop } = await startInstance();
  onTestFinished(async () => void (await stop()));
  const guide = new Guide('docs/guides/monitoring.md', {
    cwd: directory,
    program: MAIN,
    env: { LASTMILE_INSTANCE: directory, OTEL_EXPORTER_OTLP_ENDPOINT: collector.url },
    fill: { 'http://127.0.0.1:4318': collector.url },
  });
  await writeFile(join(directory, 'README.md'), 'anything');
  await appendFile(join(directory, 'lastmile.yaml'), `${guide.take('Tracing')}\n`);

  const id = /^trace (\w{32})$/m.exec(await guide.next('Tracing'))?.[1];

  const services = () =>
    new Set(
      collector.spans.filter(({ traceId }) => traceId === id).map(({ resource }) => resource['service.name']),
    );
  await vi.waitFor(
    () =>
      expect(services()).toEqual(
        new Set(['lastmile-cli', 'lastmile-gateway', 'lastmile', 'lastmile-token-worker']),
      ),
    { timeout: 30_000 },
  );
});
