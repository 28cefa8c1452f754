/** The consumers that pair a key with a certificate through PKCS#11: nginx, Apache prefork and a Java signer. */

import { verify, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { machine } from 'node:os';
import { delimiter, dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { expect } from 'vitest';
import { APACHE, APACHE_MODULES, NGINX, SERVER_ENV } from '../../counterparts/debian-tools.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { eventually } from '../harness/site.ts';
import { Consumer, type Program, SIGNING } from './consumer.ts';
import { send } from './http.ts';

abstract class CertifiedConsumer extends Consumer {
  readonly creates = { 'release-ec': SIGNING };
  override readonly page = 'pkcs11';
  override readonly needsRollout = true;

  /** Returns the set-up guide, whose next block requests the first certificate. */
  protected async createCa() {
    this.env['PKCS11_MODULE_PATH'] = `/usr/lib/${machine()}-linux-gnu/pkcs11/p11-kit-client.so`;
    const setup = this.guide('pkcs11-setup');
    await setup.next('3.');
    return setup;
  }
}

abstract class WebServer extends CertifiedConsumer {
  /** The server's section, whose blocks configure it, start it and send a request. */
  protected abstract readonly section: string;
  /** Additions to the guide's configuration. */
  protected abstract readonly settings: Record<string, string>;

  /** Makes the server replace its workers without a reload. */
  protected abstract fork(): Promise<void>;

  async start() {
    const PATH = [this.env['PATH'], dirname(NGINX), dirname(APACHE)].join(delimiter);
    Object.assign(this.env, SERVER_ENV, { PATH });
    this.fill['8443'] = String(await freePort());
    await this.createCa();
    this.fill['certs/release-ec'] = 'server-certs/server';
    await this.guide('web-servers').follow('Get a certificate');
    await this.guide('web-servers').next(this.section, this.settings);
    await (await this.#serve()).next(this.section, { '--as auditor': '--as operator' });
  }

  override async restart(fully: boolean) {
    await this.fork();
    if (!fully) return;
    await this.stop();
    await this.#serve();
  }

  async request() {
    const { content, certificate } = await this.get();
    expect(content).toMatch(/^served /);
    return { versions: [await this.versionOf(certificate.publicKey)] };
  }

  protected get() {
    return send(`https://localhost:${this.fill['8443']}/hello`, { ca: this.read('certs/ca.pem') });
  }

  async #serve() {
    const guide = this.guide('web-servers');
    guide.take(this.section);
    await this.launch(guide.take(this.section)).until(() => existsSync(this.path(`${this.name}.pid`)));
    return guide;
  }
}

export class Nginx extends WebServer {
  protected readonly section = 'nginx';
  protected readonly settings = { 'return 200': 'add_header Worker \\$pid; return 200' };

  readonly #workers = new Set<number>();

  protected override async get() {
    const response = await super.get();
    this.#workers.add(Number(response.headers.worker));
    return response;
  }

  protected async fork() {
    const awaitWorkers = (count: number) =>
      eventually(() => {
        for (const pid of this.#workers) if (!existsSync(`/proc/${pid}`)) this.#workers.delete(pid);
        expect(this.#workers.size).toBe(count);
      });
    // After a reload, the old worker serves beside the new one for a moment.
    await awaitWorkers(1);
    process.kill(Number((await this.get()).headers.worker), 'SIGQUIT');
    await awaitWorkers(0);
    await this.get();
  }
}

export class Apache extends WebServer {
  protected readonly section = 'Apache';
  /** Short-lived children, so that Apache also forks during each event. */
  protected readonly settings = {
    '/usr/lib/apache2/modules': APACHE_MODULES,
    'SSLEngine on': 'SSLEngine on\nStartServers 2\nMaxRequestWorkers 2\nMaxConnectionsPerChild 4',
  };

  protected async fork() {
    for (let request = 0; request <= 2 * 4; request++) await this.get();
  }

  override log() {
    return super.log() + (existsSync(this.path('error.log')) ? this.read('error.log').slice(-1500) : '');
  }
}

export class JavaSigner extends CertifiedConsumer {
  #jvm: Program | undefined;
  #answers!: AsyncIterator<string>;

  async start() {
    await (await this.createCa()).next('3.');
    await this.guide('code-signing').next('jarsigner');
    await this.listen(this.guide('code-signing').take('Long-running'));
    this.env['P11_KIT_SERVER_ADDRESS'] = `unix:path=${this.path('pkcs11.sock')}`;
    await this.run(`javac -d . '${import.meta.dirname}/Signer.java'`);
    await this.restart();
  }

  override async restart() {
    await this.#jvm?.stop();
    this.#jvm = this.launch(`java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC Signer ${this.keys[0]}`);
    this.#answers = createInterface(this.#jvm.child.stdout)[Symbol.asyncIterator]();
  }

  async request(text: string) {
    this.#jvm!.child.stdin.write(`${text}\n`);
    const { value: answer = 'the JVM exited' } = await this.#answers.next();
    if (!answer.startsWith('signed ')) throw new Error(answer);
    const [, certificate, signature] = answer.split(' ').map((part: string) => Buffer.from(part, 'base64'));
    const { publicKey } = new X509Certificate(certificate);
    const readBack = () => expect(verify('sha256', Buffer.from(text), publicKey, signature)).toBe(true);
    readBack();
    return { versions: [await this.versionOf(publicKey)], readBack };
  }
}
