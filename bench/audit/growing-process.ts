/**
 * `node growing-process.ts INSTANCE USES` appends to an instance's audit log and prints its own RSS in MiB, sampled at
 * each 1%.
 */

import { openLogOf } from '../../test/fakes/instance/instance-log.ts';
import { appendTraffic } from './generated-log.ts';

const uses = Number(process.argv[3]);
const log = await openLogOf(process.argv[2]!);
const resident: number[] = [];
await appendTraffic(log, uses, (n) => {
  if (n * 100 >= resident.length * uses) resident.push(process.memoryUsage.rss() / 2 ** 20);
});
await log.close();
process.stdout.write(JSON.stringify(resident));
