/**
 * Writes scale.md and scale.svg from the bench's figures in scale.json.
 *
 *   node bench/scale.ts [FILE]   FILE, of `npm run bench -- --json`, replaces those figures first
 */

import { readFileSync, writeFileSync } from 'node:fs';
import type { Row } from './targets.ts';

const STARTS_PER_DAY = 12e9;
const DAY_S = 86_400;
const CORES = 2;
/** The share of its processors that a broker is planned to use; the rest is for peaks and for brokers that are away. */
const LOAD = 0.5;
/** The SDK renews after half of the default `credential_lifetime`. */
const RENEWAL_MINUTES = 5;
const LIVES_MINUTES = [1, 15, 60, 240];
const ROLES = ['gateway', 'broker', 'verifier'];

const whole = (value: number) => Math.round(value).toLocaleString('en-US');

function figure(rows: readonly Row[], name: string): number {
  const value = rows.find(({ measure }) => measure === name)?.value ?? 0;
  if (!(value > 0))
    throw new Error(`the figures lack ${name}: run the parts \`exchange\` and \`identities\``);
  return value;
}

/** For workloads that each live `minutes`. */
export function estimate(rows: readonly Row[], startsPerDay: number, minutes: number) {
  const starts = startsPerDay / DAY_S;
  const renewals = starts * (Math.ceil(minutes / RENEWAL_MINUTES) - 1);
  const cores = ROLES.map(
    (role) =>
      (starts * figure(rows, `jwt_exchange_cpu_us_${role}`) +
        renewals * figure(rows, `jwt_renewal_cpu_us_${role}`)) /
      1e6,
  );
  // Each process has one event loop, which cannot use the second core.
  const brokers = Math.ceil(Math.max(cores.reduce((sum, one) => sum + one) / CORES, ...cores) / LOAD);
  const exchanges = starts + renewals;
  return {
    brokers,
    exchanges,
    connectionsEach: (starts * minutes * 60) / brokers,
    logTbPerDay: (exchanges * DAY_S * figure(rows, 'jwt_exchange_log_bytes')) / 1e12,
  };
}

function page(rows: readonly Row[]): string {
  const shown = (name: string) => whole(figure(rows, name));
  const cpu = (name: string) => ROLES.map((role) => shown(`${name}_cpu_us_${role}`)).join(' | ');
  const line = (minutes: number) => {
    const { exchanges, brokers, connectionsEach, logTbPerDay } = estimate(rows, STARTS_PER_DAY, minutes);
    return `| ${minutes} min | ${[exchanges, brokers, connectionsEach, logTbPerDay].map(whole).join(' | ')} |`;
  };
  const { brokers, exchanges, connectionsEach, logTbPerDay } = estimate(rows, STARTS_PER_DAY, 1);
  return `# Attestation at the scale of a very large cloud

12 billion workloads start each day, ${whole(exchanges)} a second, and each exchanges a JWT for a credential. By processor time that takes
**${whole(brokers)} brokers with ${CORES} cores** if workloads are short-lived. This is arithmetic on the figures of one broker: nobody has run such a
fleet, and the uses of keys that follow are not counted. To compute this page from your machine's figures:

\`\`\`sh
npm run bench -- --only exchange --only identities --json figures.json
node bench/scale.ts figures.json
\`\`\`

## Measured

| Processor time in µs | ${ROLES.join(' | ')} |
| --- | --- | --- | --- |
| a start: handshake, challenge, \`Attest\` | ${cpu('jwt_exchange')} |
| a renewal with a new JWT, on an open connection | ${cpu('jwt_renewal')} |

An exchange leaves ${shown('jwt_exchange_log_bytes')} bytes in the log's directory. With 50,000 identities all processes together had ${shown('identities_50k_rss_total_mib')} MiB;
the broker process had ${figure(rows, 'identities_rss_50k_vs_25k').toFixed(2)} times as much as with 25,000. [README.md](README.md) says how this is measured.

## Computed

Assumed: starts are spread evenly, a broker has one gateway and uses ${LOAD * 100} % of its processors, and a workload renews every ${RENEWAL_MINUTES} minutes.

| A workload lives | Exchanges a second | Brokers | Open connections each, if workloads stay connected | Log of all, TB a day |
| --- | --- | --- | --- | --- |
${LIVES_MINUTES.map(line).join('\n')}

![Brokers over starts a day, one line for each length of life](scale.svg)

## What is shared

Only the configuration and the issuers' public keys: the fleet fetches each JWK Set ${(brokers / 300).toFixed(1)} times a second. Challenges, credentials,
the bindings of bearer tokens and the log belong to one broker. A workload that reaches another broker attests again.

## Where it breaks first

1. **At the second broker: a bearer token is bound once for each broker, not once for all.** A stolen one can be exchanged at another
   broker with the same audience. Give each broker its own audience, or use JWTs that name the workload's key. One store for all would
   have to take ${whole(exchanges)} durable writes a second.
2. **Connections.** Workloads that stay connected for one minute leave ${whole(connectionsEach)} open at each broker. \`limits.max_connections\` is 4,096 by
   default, which would take ${whole((connectionsEach * brokers) / 4096)} gateways. The memory of that many connections is not measured.
3. **The log.** Each broker writes ${whole((logTbPerDay * 1000) / brokers)} GB a day, and nothing removes or archives it.
4. **SPIFFE IDs.** Credentials take a fixed amount of memory, but the broker keeps the head of each SPIFFE ID's chain of entries in memory
   for as long as the log lives. With an ID for each start that is ${whole(STARTS_PER_DAY / brokers)} more a day, and a \`Map\` ends at 16,777,216.
   Name a repository or a service account in \`spiffe_id\`, as the defaults do, never a run or a pod.
5. **Renewals.** Workloads that live an hour need ${(estimate(rows, STARTS_PER_DAY, 60).brokers / brokers).toFixed(1)} times the brokers, unless \`credential_lifetime\` is raised.
`;
}

/** Both axes are logarithmic. */
function plot(rows: readonly Row[]): string {
  const decades = Math.ceil(Math.log10(estimate(rows, STARTS_PER_DAY, LIVES_MINUTES.at(-1)!).brokers));
  const x = (starts: number) => Math.round(80 + (Math.log10(starts) - 7) * 150);
  const y = (brokers: number) => Math.round(340 - (Math.log10(brokers) / decades) * 300);
  const text = (left: number, top: number, anchor: string, words: string, fill = '#222') =>
    `<text x="${left}" y="${top}" text-anchor="${anchor}" fill="${fill}">${words}</text>`;
  const right = x(STARTS_PER_DAY);
  const samples = Array.from({ length: 13 }, (_, i) => 1e7 * (STARTS_PER_DAY / 1e7) ** (i / 12));
  return `${[
    '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 400" font-family="sans-serif" font-size="13">',
    '<title>Brokers over starts a day</title><rect width="720" height="400" fill="#fff"/>',
    text(20, 22, 'start', `brokers with ${CORES} cores`),
    text(310, 385, 'middle', 'workload starts a day'),
    ...Array.from({ length: decades + 1 }, (_, i) => 10 ** i).map(
      (count) =>
        `<path d="M80 ${y(count)}H${right}" stroke="#ddd"/>${text(72, y(count) + 4, 'end', whole(count))}`,
    ),
    ...[1e7, 1e8, 1e9, STARTS_PER_DAY].map((starts) =>
      text(x(starts), 360, 'middle', starts < 1e9 ? `${starts / 1e6} million` : `${starts / 1e9} billion`),
    ),
    ...LIVES_MINUTES.map((minutes, i) => {
      const colour = ['#0072b2', '#009e73', '#d55e00', '#8b3f8f'][i];
      const points = samples.map((starts) => `${x(starts)},${y(estimate(rows, starts, minutes).brokers)}`);
      const { brokers } = estimate(rows, STARTS_PER_DAY, minutes);
      // The first two lines lie close together.
      const label = text(
        right + 8,
        y(brokers) + (i === 0 ? 12 : 3),
        'start',
        `life of ${minutes} min: ${whole(brokers)}`,
        colour,
      );
      return `<polyline points="${points.join(' ')}" fill="none" stroke="${colour}" stroke-width="2"/>${label}`;
    }),
  ].join('\n')}\n</svg>\n`;
}

/** Content by file name, for the figures in `source`. */
export function scaleFiles(
  source: string | URL = new URL('scale.json', import.meta.url),
): Record<string, string> {
  const rows = (JSON.parse(readFileSync(source, 'utf8')) as Row[]).filter(({ measure }) =>
    /^(jwt_.*_(cpu|log)_|identities_)/.test(measure),
  );
  return {
    'scale.json': `${JSON.stringify(rows, null, 2)}\n`,
    'scale.md': page(rows),
    'scale.svg': plot(rows),
  };
}

if (import.meta.main) {
  for (const [name, content] of Object.entries(scaleFiles(process.argv[2])))
    writeFileSync(new URL(name, import.meta.url), content);
}
