/**
 * Measures the database's own cost per journal record: `pgbench` calls the brokers' append function over the same kind
 * of connection.
 */

import { execFile } from 'node:child_process';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PASSWORD, type Postgres, postgresPrograms } from '../../test/fakes/cluster/postgres.ts';
import { median } from '../statistics.ts';

const TRANSACTIONS = 1000;

/**
 * Returns the median latency in milliseconds. It appends unsigned records of a realistic size, which leaves the journal
 * unusable.
 */
export async function pgbenchMs({ directory, primary }: Postgres): Promise<number> {
  const [last] = await primary.query<{ body: string }>(
    "SELECT encode(body, 'hex') AS body FROM lastmile.record WHERE position('unique' IN body) > 0 ORDER BY version DESC LIMIT 1",
  );
  const script = join(directory, 'append.sql');
  await writeFile(
    script,
    `SELECT lastmile.append(lastmile.epoch(), version, root, '{bench}', ARRAY[decode('${last!.body}', 'hex') || root],
       ARRAY[root || root], false, false, true) FROM lastmile.head();\n`,
  );
  const run = ['--no-vacuum', '--protocol=prepared', `--transactions=${TRANSACTIONS}`, `--file=${script}`];
  await promisify(execFile)(join(postgresPrograms(), 'pgbench'), [...run, '--log', '--log-prefix=times'], {
    cwd: directory,
    env: { ...primary.environment, PGHOST: '127.0.0.1', PGUSER: 'lastmile', PGPASSWORD: PASSWORD },
  });
  const log = (await readdir(directory)).find((name) => name.startsWith('times.'))!;
  const lines = (await readFile(join(directory, log), 'utf8')).trim().split('\n');
  // The columns are client, transaction and microseconds.
  return median(lines.map((line) => Number(line.split(' ')[2]) / 1000));
}
