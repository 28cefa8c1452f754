/** Receivers for everything that a broker sends out, and the settings that turn each of them on. */

import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync, zstdDecompressSync } from 'node:zlib';
import { NOTIFICATION_TYPES } from '../../../../broker/api/egress/notification.ts';
import type { RunningInstance } from '../../../fakes/instance/instance.ts';
import { editYaml, putFile } from '../../../fakes/instance-config.ts';

export const SINKS = ['jsonl', 'ocsf', 'otlp', 'syslog'] as const;
export type Channel =
  (typeof SINKS)[number] | 'audit log' | 'evidence' | 'webhook' | 'traces' | 'metrics' | 'operational log';

/** Reads a running broker's log or its evidence. Starts again if the broker replaces a partial tile meanwhile. */
function storedText(directory: string, isEvidence: boolean): string {
  const paths = readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((file) => file.isFile())
    .filter(({ parentPath }) => parentPath.includes('/audit/evidence') === isEvidence)
    .map(({ parentPath, name }) => join(parentPath, name));
  const texts: string[] = [];
  for (const path of paths) {
    try {
      const bytes = readFileSync(path);
      texts.push((path.endsWith('.zst') ? zstdDecompressSync(bytes) : bytes).toString('latin1'));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      return storedText(directory, isEvidence);
    }
  }
  return texts.join('\n');
}

export class Channels {
  /** What has arrived, by the first segment of the URL's path, or by its last for telemetry. */
  readonly #received = new Map<string, string>();
  readonly #http = createHttpServer(async (request, response) => {
    const body = await buffer(request);
    const bytes = request.headers['content-encoding'] === 'gzip' ? gunzipSync(body) : body;
    const [name = ''] = String(request.url).replace('/telemetry/v1', '').split('/').slice(1);
    this.#add(name, `${request.rawHeaders}\n${bytes.toString('latin1')}\n`);
    response.end(request.headers['content-type'] === 'application/x-protobuf' ? '' : '{}');
  });
  readonly #syslog = createServer((socket) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', (chunk) => this.#add('syslog', chunk.toString('latin1')));
  });

  #add(name: string, text: string): void {
    this.#received.set(name, (this.#received.get(name) ?? '') + text);
  }

  /** Starts the receivers, and points a new instance at them. */
  async connect(directory: string): Promise<void> {
    const [http, syslog] = await Promise.all(
      [this.#http, this.#syslog].map(async (server) => {
        await once(server.listen(0, '127.0.0.1'), 'listening');
        return `127.0.0.1:${(server.address() as AddressInfo).port}`;
      }),
    );
    const sinks = SINKS.map((format) => ({
      name: format,
      format,
      interval: '100ms',
      // A message in parts could split a marker.
      ...(format === 'syslog'
        ? { url: `tcp://${syslog}`, max_message: '64KiB' }
        : { url: `http://${http}/${format}` }),
    }));
    const webhook = { url: `http://${http}/webhook`, secret: { file: 'webhook-secret' } };
    await putFile({ directory }, 'webhook-secret', 'a secret of more than 24 bytes\n');
    await editYaml({ directory }, (yaml) => {
      yaml.setIn(['audit', 'sinks'], sinks);
      yaml.set('courier', { destinations: [{ name: 'all', events: NOTIFICATION_TYPES, webhook }] });
      yaml.set('telemetry', {
        log_level: 'info',
        interval: '1s',
        otlp: { url: `http://${http}/telemetry` },
        traces: { ratio: 1 },
      });
    });
  }

  textOf(channel: Channel, instance: RunningInstance): string {
    if (channel === 'operational log') return instance.output();
    if (channel !== 'audit log' && channel !== 'evidence') return this.#received.get(channel) ?? '';
    return storedText(join(instance.directory, 'audit'), channel === 'evidence');
  }

  close(): void {
    this.#http.close().closeAllConnections();
    this.#syslog.close();
  }
}
