/** Scrapes and probes an instance's `listen.metrics`, as Prometheus and a kubelet do. */

import { get } from 'node:http';
import { text } from 'node:stream/consumers';

interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** Uses a new connection, as a probe does. */
export function probe(
  { metricsPort }: { readonly metricsPort: number | undefined },
  path: string,
): Promise<readonly [status: number, body: string]> {
  return new Promise((resolve, reject) => {
    get({ host: '127.0.0.1', port: metricsPort, path, agent: false }, (response) =>
      text(response).then((body) => resolve([response.statusCode!, body]), reject),
    ).on('error', reject);
  });
}

export function samplesOf(exposition: string): readonly Sample[] {
  return [...exposition.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)].map(([, name, labels = '', value]) => ({
    name: name!,
    labels: Object.fromEntries([...labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map((one) => one.slice(1))),
    value: Number(value),
  }));
}

/** @param series as it stands in the text, such as `lastmile_token_sessions{token="a"}` */
export async function scrapeValue(
  at: Parameters<typeof probe>[0],
  series: string,
): Promise<number | undefined> {
  const [, body] = await probe(at, '/metrics');
  const line = body.split('\n').find((one) => one.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length));
}
