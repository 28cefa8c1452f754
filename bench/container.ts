/** Compares startup time in a container with the same build outside one, and reports the image sizes. */

import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { HEAP_ENVIRONMENT, HEAP_FLAGS } from '../broker/server/process/heap-flags.ts';
import { configure, readmeOn } from '../test/with-tools/container/deployment.ts';
import { BASE, Engine } from '../test/with-tools/container/engine.ts';
import { median } from './statistics.ts';
import type { Row } from './targets.ts';

const ROUNDS = 5;
const VARIABLES = Object.entries(HEAP_ENVIRONMENT).map(([name, value]) => `${name}=${value}`);

/** Both scripts print the nanoseconds until the broker's `serving` line, then stop the broker. */
const SERVING = `grep -q '^{"serving":'`;
const CONTAINED = `began=$(date +%s%N)
  sh /etc/lastmile/run-container.sh >/dev/null
  ${SERVING} < <(docker logs --follow lastmile 2>/dev/null)
  echo $(($(date +%s%N) - began))
  { docker exec lastmile lastmile-health && docker stop lastmile && docker rm lastmile; } >/dev/null`;
const BARE = `began=$(date +%s%N)
  exec 3< <(${VARIABLES.join(' ')} exec node --disable-sigusr1 ${HEAP_FLAGS.join(' ')} /var/lib/build/broker/main.js serve --instance /etc/lastmile 2>/run/bare.log)
  broker=$!
  ${SERVING} <&3
  echo $(($(date +%s%N) - began))
  timeout 10 bash -c 'until bash deploy/container/health.sh >/dev/null; do sleep 0.1; done' || { cat /run/bare.log; exit 1; }
  kill $broker && wait $broker`;

export async function containerRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using engine = await Engine.start();
  await engine.importBase();
  const readme = readmeOn(engine);
  await readme.follow('Build');
  await configure(engine, readme);
  // Both variants share one configuration, token and state.
  writeFileSync(
    join(engine.directory, 'state/softhsm2.conf'),
    'directories.tokendir = /var/lib/lastmile/tokens\n',
  );
  appendFileSync(
    join(engine.directory, 'config/lastmile.yaml'),
    '    environment: { SOFTHSM2_CONF: /var/lib/lastmile/softhsm2.conf }\n',
  );
  // Use the host's add-on: the image's is linked against another Debian release.
  await engine.sh(`docker cp "$(docker create lastmile:broker):/opt/lastmile" /var/lib/build
    cp --parents node_modules/pkcs11js/build/Release/pkcs11.node /var/lib/build`);

  const seconds = async (commands: string): Promise<number> => Number(await engine.sh(commands)) / 1e9;
  const rounds: { contained: number; bare: number }[] = [];
  // The first round creates the state and the audit log, and is discarded.
  while (rounds.length <= ROUNDS) {
    signal.throwIfAborted();
    rounds.push({ contained: await seconds(CONTAINED), bare: await seconds(BARE) });
  }
  const over = (value: (round: (typeof rounds)[number]) => number): number =>
    median(rounds.slice(1).map(value));
  const mib = async (image: string): Promise<number> =>
    Number(await engine.sh(`docker image inspect --format '{{.Size}}' ${image}`)) / 2 ** 20;
  return [
    { measure: 'container_start_s', value: over(({ contained }) => contained), unit: 's' },
    { measure: 'container_bare_start_s', value: over(({ bare }) => bare), unit: 's' },
    { measure: 'container_start_vs_bare', value: over(({ contained, bare }) => contained / bare), unit: '1' },
    { measure: 'image_broker_mib', value: await mib('lastmile:broker'), unit: 'MiB' },
    { measure: 'image_test_mib', value: await mib('lastmile:test'), unit: 'MiB' },
    { measure: 'image_base_mib', value: await mib(BASE), unit: 'MiB' },
  ];
}
