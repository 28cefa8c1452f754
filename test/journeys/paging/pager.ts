/** Debian's Prometheus and Alertmanager on loopback, with copies of the shipped files, and the receiver that they page. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { parse, stringify } from 'yaml';
import { PROMETHEUS_BIN } from '../../fakes/monitoring/prometheus.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import type { Started } from '../../with-tools/deploy/own-root.ts';
import { eventually, Site } from '../harness/site.ts';
import type { Member } from '../years/member.ts';

/** Divides every wait and range of the rules, so that their minute lasts two seconds. */
const FACTOR = 30;
const SCRAPE_INTERVAL = '500ms';
/** Members notice one trouble seconds apart, and the factor does not shorten that. The shipped route waits longer. */
const GROUP_WAIT_MS = 5000;
const GROUP_INTERVAL_MS = 1000;
const UNIT_MS = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

export type Labels = Readonly<Record<string, string>>;

/** The brokers under each value of the label `deployment`. */
type Deployments = Readonly<Record<string, readonly Member[]>>;

export interface Notification {
  readonly alerts: readonly { readonly labels: Labels }[];
}

const shipped = (name: string) =>
  parse(readFileSync(new URL(`../../../deploy/prometheus/${name}`, import.meta.url), 'utf8'), {
    merge: true,
  });

function shorten(text: string): string {
  return text.replace(
    /\b(\d+)([smhd])\b/g,
    (_, count, unit) => `${Math.ceil((count * UNIT_MS[unit]) / FACTOR)}ms`,
  );
}

function shortenedRules(): string {
  const file = shipped('rules.yaml');
  for (const rule of file.groups.flatMap(({ rules }) => rules)) {
    for (const field of ['expr', 'for', 'keep_firing_for']) {
      if (rule[field] !== undefined) rule[field] = shorten(rule[field]);
    }
    // The horizon of a prediction is a number of seconds.
    rule.expr = rule.expr.replace(/(predict_linear\(.*?\], *)([^)]+)\)/gs, `$1($2) / ${FACTOR})`);
  }
  return stringify(file);
}

function shortenRoute(route): void {
  route.group_wait = `${GROUP_WAIT_MS}ms`;
  route.group_interval = `${GROUP_INTERVAL_MS}ms`;
  for (const child of route.routes ?? []) shortenRoute(child);
}

export class Pager {
  /** Those since the last `reset`. */
  readonly notifications: Notification[] = [];
  readonly #site: Site;
  readonly #prometheus: string;
  readonly #alertmanager: string;
  #running: Started | undefined;
  #scraping: Started | undefined;

  private constructor(site: Site, prometheus: string, alertmanager: string) {
    this.#site = site;
    this.#prometheus = prometheus;
    this.#alertmanager = alertmanager;
  }

  static async start(opened: AsyncDisposableStack, deployments: Deployments): Promise<Pager> {
    const site = opened.adopt(await Site.create(), (one) => one.remove());
    // Debian's Alertmanager reads its templates from /usr/share.
    await site.overlayUsr(dirname(PROMETHEUS_BIN));
    const pager = new Pager(site, `127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`);
    pager.#writeRoute(await pager.#receive(opened));
    await pager.reset();
    await pager.#startPrometheus(opened, deployments);
    opened.defer(() => end(pager.#running));
    return pager;
  }

  /** Starts a new Alertmanager, because the last one would withhold a notification that it has sent before. */
  async reset(): Promise<void> {
    await end(this.#running);
    await this.#site.run('rm -rf notified');
    this.notifications.length = 0;
    this.#running = this.#site.spawn(
      'prometheus-alertmanager --config.file=alertmanager.yaml --storage.path=notified ' +
        `--web.listen-address=${this.#alertmanager} --cluster.listen-address=`,
    );
    await this.#running.says(/Listening on/);
  }

  /** Returns the labels of the pending and the firing alerts, including inhibited ones. */
  async alerts(): Promise<Labels[]> {
    const { data } = await (await fetch(`http://${this.#prometheus}/api/v1/alerts`)).json();
    return data.alerts.map(({ labels, state }) => ({ ...labels, state }));
  }

  /** Sends alerts as another team's Prometheus would. */
  async post(alerts: readonly Labels[]): Promise<void> {
    const response = await fetch(`http://${this.#alertmanager}/api/v2/alerts`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(alerts.map((labels) => ({ labels }))),
    });
    if (!response.ok) throw new Error(await response.text());
  }

  /** Resolves once each pending alert has fired or ended, and Alertmanager has had the time to send it. */
  async settled(): Promise<void> {
    await eventually(async () => {
      const pending = (await this.alerts()).filter(({ state }) => state === 'pending');
      if (pending.length > 0) throw new Error(`still pending: ${JSON.stringify(pending)}`);
    });
    // No event says that Alertmanager will send nothing.
    await sleep(GROUP_WAIT_MS + GROUP_INTERVAL_MS);
  }

  /** Suspends Prometheus during a step that is shorter than every shipped wait, but longer than the shortened ones. */
  async overlook(step: () => Promise<unknown>): Promise<void> {
    this.#scraping.child.kill('SIGSTOP');
    await step().finally(() => this.#scraping.child.kill('SIGCONT'));
  }

  async #receive(opened: AsyncDisposableStack): Promise<string> {
    const server = createServer(async (request, response) => {
      this.notifications.push((await json(request)) as Notification);
      response.end();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    opened.defer(() => server.close().closeAllConnections());
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  /** Keeps the shipped grouping and inhibition, and points every receiver at `url`. */
  #writeRoute(url: string): void {
    const { route, receivers, inhibit_rules } = shipped('alertmanager.yaml');
    shortenRoute(route);
    const ours = receivers.map(({ name }) => ({ name, webhook_configs: [{ url, send_resolved: false }] }));
    this.#site.write('alertmanager.yaml', stringify({ route, inhibit_rules, receivers: ours }));
  }

  async #startPrometheus(opened: AsyncDisposableStack, deployments: Deployments): Promise<void> {
    const targets = Object.entries(deployments).flatMap(([deployment, members]) =>
      members.map(({ name, site }) => ({
        targets: [`127.0.0.1:${site.broker?.metricsPort}`],
        labels: { instance: name, deployment },
      })),
    );
    const configuration = {
      global: { scrape_interval: SCRAPE_INTERVAL, evaluation_interval: SCRAPE_INTERVAL },
      rule_files: [this.#site.write('rules.yaml', shortenedRules())],
      alerting: { alertmanagers: [{ static_configs: [{ targets: [this.#alertmanager] }] }] },
      scrape_configs: [{ job_name: 'lastmile', static_configs: targets }],
    };
    this.#site.write('prometheus.yaml', stringify(configuration));
    const prometheus = this.#site.spawn(
      `prometheus --config.file=prometheus.yaml --storage.tsdb.path=tsdb --web.listen-address=${this.#prometheus}`,
    );
    this.#scraping = opened.adopt(prometheus, end);
    await prometheus.says(/Server is ready/);
    await eventually(async () => {
      const { data } = await (await fetch(`http://${this.#prometheus}/api/v1/query?query=up==1`)).json();
      if (data.result.length < targets.length) throw new Error('Prometheus has not scraped every member');
    });
  }
}

async function end(program: Started | undefined): Promise<void> {
  program?.child.kill('SIGKILL');
  await program?.ended;
}
