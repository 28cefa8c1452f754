/** Joins production sites into a cluster that shares one token, by default on SoftHSM2. */

import { parse } from 'yaml';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import { Site } from './site.ts';
import { softHsmToken, type Token } from './tokens.ts';

/** Returns a configured site for each origin, with no broker started. `opened` removes them and their database. */
export async function createCluster(
  opened: AsyncDisposableStack,
  origins: readonly string[],
  existing?: Postgres,
  tokenOf?: (site: Site, position: number) => Token,
): Promise<Site[]> {
  const postgres = existing ?? opened.use(await Postgres.start());
  const sites: Site[] = [];
  while (sites.length < origins.length)
    sites.push(opened.adopt(await Site.create(sites[0]), (site) => site.remove()));
  let shared: Token | undefined;
  const members: unknown[] = [];
  for (const [i, site] of sites.entries()) {
    if (tokenOf === undefined) shared ??= softHsmToken(site, 'hsm', 0);
    await site.init(shared ?? tokenOf!(site, i));
    members.push(
      ...parse(await site.run(`lastmile cluster key .lastmile/cluster.key --origin ${origins[i]}`)),
    );
  }
  for (const [i, site] of sites.entries())
    site.editConfig((config) => {
      const password = { file: site.write('database.password', PASSWORD) };
      const database = {
        hosts: [`127.0.0.1:${postgres.primary.port}`],
        password,
        tls: 'none',
        timeout: '10s',
      };
      config.audit.origin = origins[i];
      config.cluster = { name: 'production', key: 'cluster.key', members, database };
    });
  return sites;
}
