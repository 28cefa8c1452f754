/** One broker of the three-year journey, with its own host, clock and command line. */

import { connect } from 'node:net';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { parse } from 'yaml';
import { probe } from '../../fakes/monitoring/scraper.ts';
import { freePorts } from '../../fakes/network/free-port.ts';
import { installedCommands } from '../harness/packages.ts';
import { Site, spiffeId } from '../harness/site.ts';
import { type Token, tokenOptions } from '../harness/tokens.ts';
import { HostClock } from './host-clock.ts';

export const DATA = '/var/lib/lastmile';
const SOCKET = 'commands.sock';

export type Result = Awaited<ReturnType<Site['attempt']>>;

export class Member {
  readonly name: string;
  origin: string;
  readonly site: Site;
  readonly clock: HostClock;

  private constructor(name: string, site: Site, clock: HostClock) {
    this.name = name;
    this.origin = `prod.example/lastmile/${name}`;
    this.site = site;
    this.clock = clock;
  }

  static async create(opened: AsyncDisposableStack, name: string): Promise<Member> {
    const site = opened.adopt(await Site.onOwnHost(await installedCommands()), (one) => one.remove());
    return new Member(name, site, await HostClock.install(site));
  }

  /** Runs `init --production --own-ca`, with the CA that `caHome` keeps, and adds the identities and listeners. */
  async init(token: Token, caHome: Site): Promise<void> {
    const { site } = this;
    site.env['LASTMILE_CA_DIR'] = caHome.path('lastmile-ca');
    site.env['LASTMILE_CA_PASSPHRASE_FILE'] = site.write('passphrase', 'of the three-year journey');
    const port = await freePorts();
    await site.run(
      `lastmile init --production --own-ca --administrator ${spiffeId('operator')} --listen 127.0.0.1 ` +
        `--workloads-port ${port} --control-port ${port + 1} ${tokenOptions(token)}`,
    );
    await site.run(
      'openssl req -x509 -days 3650 -newkey ed25519 -noenc -subj /CN=localhost -addext subjectAltName=DNS:localhost ' +
        '-keyout /etc/lastmile/keys.key -out /etc/lastmile/keys.crt',
    );
    site.editConfig((config) => {
      const { audit, listen, tokens } = config;
      const ofToken = { [tokens[0].name]: 'it is SoftHSM2' };
      config.accepted_risks = {
        'log-not-witnessed': 'a test',
        'token-without-usage-log': ofToken,
        'token-not-hardware': ofToken,
      };
      audit.origin = this.origin;
      listen.metrics = '127.0.0.1:0';
      listen.publication = {
        address: '127.0.0.1:0',
        public_port: 443,
        name: 'localhost',
        certificate: 'keys.crt',
        key: 'keys.key',
      };
    });
    await this.serveCommands();
    for (const name of ['orders', 'lead'])
      await this.local(`client add ${name} --spiffe-id ${spiffeId(name)}`);
  }

  /** Starts the process that runs this host's commands. `init` does so too. */
  async serveCommands(): Promise<void> {
    const server = join(import.meta.dirname, 'command-server.ts');
    await this.site.spawn(`node '${server}' "$(command -v lastmile)" ${SOCKET}`).says(/listening/);
  }

  /** Runs a `lastmile` command that may fail. */
  async attempt(words: string | readonly string[]): Promise<Result> {
    const connection = connect(this.site.path(SOCKET));
    connection.write(`${JSON.stringify(typeof words === 'string' ? words.split(' ') : words)}\n`);
    return (await json(connection)) as Result;
  }

  /** Runs a command that must succeed and calls no broker, and returns its standard output. */
  async local(words: string): Promise<string> {
    const { code, out, err } = await this.attempt(words);
    if (code !== 0) throw new Error(`${this.name}: lastmile ${words}\nexited with ${code}:\n${out}${err}`);
    return out;
  }

  /** Like `local`, with a deadline for the broker that a loaded machine meets. */
  run(words: string): Promise<string> {
    return this.local(`${words} --timeout 60`);
  }

  async json(words: string) {
    return JSON.parse(await this.run(`${words} --json`));
  }

  /** Returns this broker's entry for `cluster.members`. */
  async createClusterKey(): Promise<unknown> {
    return parse(await this.local(`cluster key /etc/lastmile/cluster.key --origin ${this.origin}`))[0];
  }

  /** Returns the state of each version of a key, oldest first. */
  async states(key: string): Promise<string[]> {
    const keys: { key: string; version: number; state: string }[] = await this.json('keys list');
    return keys
      .filter((one) => one.key === key)
      .sort((one, other) => one.version - other.version)
      .map(({ state }) => state);
  }

  probe(path: '/metrics' | '/readyz') {
    return probe({ metricsPort: this.site.broker?.metricsPort }, path);
  }

  /** Fetches a published document into a file on this host, and returns its content. */
  async download(path: string, file: string): Promise<Buffer> {
    const route = `--connect-to localhost:443:127.0.0.1:${this.site.broker?.publicationPort}`;
    await this.site.run(
      `curl -fsS ${route} --cacert /etc/lastmile/keys.crt -o ${file} 'https://localhost${path}'`,
    );
    return this.site.read(file);
  }
}
