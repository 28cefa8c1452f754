/** Puts HAProxy in front of a cluster, as "Use a load balancer" in docs/reference/load-balancing.md says. */

import { expect } from 'vitest';
import { HAPROXY, SERVER_ENV } from '../../counterparts/debian-tools.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { eventually, type Site } from '../harness/site.ts';

/** Brokers require a PROXY header from this address, so it differs from that of their direct clients. */
const SOURCE = '127.0.0.2';

/** Call it before the brokers start, because it edits their configuration. HAProxy ends with the first site. */
export async function startBalancer(sites: readonly Site[]) {
  const port = await freePort();
  const statsPort = await freePort();
  const servers: string[] = [];
  for (const [i, site] of sites.entries()) {
    const metricsPort = await freePort();
    site.editConfig(({ listen }) => {
      listen.metrics = `127.0.0.1:${metricsPort}`;
      listen.balancers = [`${SOURCE}/32`];
      servers.push(`  server broker${i} ${listen.workloads} port ${metricsPort}`);
    });
  }
  const file = sites[0].write(
    'haproxy.cfg',
    `global
  maxconn 100
defaults
  timeout connect 60s
  timeout check 60s
  timeout client 1h
  timeout server 1h
listen brokers
  bind 127.0.0.1:${port}
  mode tcp
  balance roundrobin
  option httpchk GET /readyz
  default-server check inter 500ms fall 1 rise 1 send-proxy-v2 source ${SOURCE}
${servers.join('\n')}
listen stats
  bind 127.0.0.1:${statsPort}
  mode http
  stats uri /
`,
  );
  const haproxy = sites[0].spawn(`LD_LIBRARY_PATH=${SERVER_ENV.LD_LIBRARY_PATH} ${HAPROXY} -db -f ${file}`);

  /** Returns one column of HAProxy's statistics, with a value for each broker. */
  async function column(name: string): Promise<string[]> {
    expect(haproxy.child.exitCode, haproxy.printed()).toBeNull();
    const csv = await (await fetch(`http://127.0.0.1:${statsPort}/;csv`)).text();
    const [header, ...rows] = csv.split('\n').map((line) => line.split(','));
    return rows.filter((row) => row[1]?.startsWith('broker')).map((row) => row[header.indexOf(name)]);
  }

  /** Returns the result of each broker's last health check: L7OK, or L7STS after an error status. */
  const checks = async () => (await column('check_status')).map((status) => status.replace('* ', ''));

  return {
    port,
    checks,
    /** Resolves once every broker has passed its last health check. */
    allUp: () => eventually(async () => expect(await checks()).toEqual(sites.map(() => 'L7OK'))),
    /** Counts the connections that each broker has been given. */
    connections: async () => (await column('stot')).map(Number),
  };
}
