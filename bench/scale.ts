/**
 * Generates the last section of docs/contributing/measurements.md, and its plot, from the figures in scale.json.
 *
 *   node bench/scale.ts [FILE]   FILE, from `npm run bench -- --json`, first replaces those figures
 */

import { readFileSync, writeFileSync } from 'node:fs';
import type { Row } from './targets.ts';

const PAGE = '../docs/contributing/measurements.md';
const HEADING = '## Attestation at scale';
const STARTS_PER_DAY = 12e9;
const DAY_S = 86_400;
const CORES = 2;
/** Planned CPU utilisation. The rest is headroom for peaks and broker outages. */
const LOAD = 0.5;
/** The SDK renews after half of the default `credential_lifetime`. */
const RENEWAL_MINUTES = 5;
const LIVES_MINUTES = [1, 15, 60, 240];
const ROLES = ['gateway', 'broker', 'verifier'];

/** Rounds to two significant digits, because the figures come from one small machine. */
const rounded = (value: number) => value.toLocaleString('en-US', { maximumSignificantDigits: 2 });

function figure(rows: readonly Row[], name: string): number {
  const value = rows.find(({ measure }) => measure === name)?.value ?? 0;
  if (!(value > 0))
    throw new Error(`the figures lack ${name}: run the parts \`exchange\` and \`identities\``);
  return value;
}

/** Estimates the fleet for workloads that each live for `minutes`. */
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

function section(rows: readonly Row[]): string {
  const shown = (name: string) => rounded(figure(rows, name));
  const cpu = (name: string) => ROLES.map((role) => shown(`${name}_cpu_us_${role}`)).join(' | ');
  const line = (minutes: number) => {
    const { exchanges, brokers, connectionsEach, logTbPerDay } = estimate(rows, STARTS_PER_DAY, minutes);
    return `| ${minutes} min | ${[exchanges, brokers, connectionsEach, logTbPerDay].map(rounded).join(' | ')} |`;
  };
  const { brokers, exchanges, connectionsEach, logTbPerDay } = estimate(rows, STARTS_PER_DAY, 1);
  return `${HEADING}

At 12 billion workload starts a day (${rounded(exchanges)} a second), exchanging each JWT for a credential would take about **${rounded(brokers)} brokers with ${CORES} cores**
if the workloads are short-lived. This is an extrapolation from one broker, not a tested deployment, and it excludes key use.
Figures are rounded. To use your own measurements:

\`\`\`sh
npm run bench -- --only exchange --only identities --json figures.json
node bench/scale.ts figures.json
\`\`\`

| Measured CPU time, µs | ${ROLES.join(' | ')} |
| --- | ---: | ---: | ---: |
| Start: handshake, challenge and \`Attest\` | ${cpu('jwt_exchange')} |
| Renewal on an open connection | ${cpu('jwt_renewal')} |

An exchange adds ${shown('jwt_exchange_log_bytes')} bytes to the audit log's directory. With 50,000 identities, all processes together use ${shown('identities_50k_rss_total_mib')} MiB,
and the broker process uses ${figure(rows, 'identities_rss_50k_vs_25k').toFixed(2)} times as much as with 25,000.

The model assumes evenly spread starts, one gateway per broker, ${LOAD * 100}% CPU utilisation and a renewal every ${RENEWAL_MINUTES} minutes. The brokers are
independent: they share only their configuration and the issuers' public keys, and fetch each JWKS ${(brokers / 300).toFixed(1)} times a second in total.

| Workload lifetime | Exchanges a second | Brokers | Connections per broker, if kept open | Total audit log, TB a day |
| --- | ---: | ---: | ---: | ---: |
${LIVES_MINUTES.map(line).join('\n')}

![Brokers needed by starts a day, for each workload lifetime](attestation-scale.svg)

A fleet of this size would meet these limits first:

1. **Bearer token replay.** Independent brokers bind a bearer token separately, so a thief can exchange it at another broker with the same
   audience. Use one audience per broker, or key-bound JWTs. A shared store would need ${rounded(exchanges)} durable writes a second.
2. **Connections.** At the default \`limits.max_connections\` of 4,096, one-minute connections need ${rounded((connectionsEach * brokers) / 4096)} gateways. Their memory use is not measured.
3. **Audit storage.** Each broker writes ${rounded((logTbPerDay * 1000) / brokers)} GB a day without compression.
4. **Distinct SPIFFE IDs.** The broker keeps one chain head per ID in memory for the life of the log, in a \`Map\` limited to 16,777,216 entries.
   One ID per start would add ${rounded(STARTS_PER_DAY / brokers)} a day. Derive \`spiffe_id\` from a repository or a service account, as the defaults do, never from a run or a pod.
5. **Renewals.** Workloads that live for an hour need ${(estimate(rows, STARTS_PER_DAY, 60).brokers / brokers).toFixed(1)} times as many brokers, unless you raise \`credential_lifetime\`.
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
        `<path d="M80 ${y(count)}H${right}" stroke="#ddd"/>${text(72, y(count) + 4, 'end', rounded(count))}`,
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
        `life of ${minutes} min: ${rounded(brokers)}`,
        colour,
      );
      return `<polyline points="${points.join(' ')}" fill="none" stroke="${colour}" stroke-width="2"/>${label}`;
    }),
  ].join('\n')}\n</svg>\n`;
}

/** Returns the generated files for the figures in `source`, keyed by path relative to this folder. */
export function scaleFiles(
  source: string | URL = new URL('scale.json', import.meta.url),
): Record<string, string> {
  const rows = (JSON.parse(readFileSync(source, 'utf8')) as Row[]).filter(({ measure }) =>
    /^(jwt_.*_(cpu|log)_|identities_)/.test(measure),
  );
  const [handWritten] = readFileSync(new URL(PAGE, import.meta.url), 'utf8').split(HEADING);
  return {
    'scale.json': `${JSON.stringify(rows, null, 2)}\n`,
    [PAGE]: `${handWritten}${section(rows)}`,
    '../docs/contributing/attestation-scale.svg': plot(rows),
  };
}

if (import.meta.main) {
  for (const [name, content] of Object.entries(scaleFiles(process.argv[2])))
    writeFileSync(new URL(name, import.meta.url), content);
}
