// Fails if Node has published a security release after the version in ./deploy/release/node.json, in the same major
// version. Reads https://nodejs.org/dist/index.json on standard input.
import { readFileSync } from 'node:fs';
import { json } from 'node:stream/consumers';

const releases = await json(process.stdin);
const pinned = JSON.parse(readFileSync('deploy/release/node.json', 'utf8'));
const major = (version) => version.split('.')[0];

function problemOf(bundled) {
  if (!releases.some(({ version }) => version === bundled)) return "is not in Node's list of releases";
  const missed = releases
    .filter(({ security }) => security)
    .map(({ version }) => version)
    .filter((version) => major(version) === major(bundled))
    .filter((version) => version.localeCompare(bundled, 'en', { numeric: true }) > 0);
  if (missed.length === 0) return undefined;
  return `lacks the security fixes of ${missed.join(', ')}: update it, and publish a release`;
}

const problem = problemOf(`v${pinned.version}`);
process.stdout.write(`Node ${pinned.version} ${problem ?? 'has every security fix'}\n`);
if (problem !== undefined) process.exitCode = 1;
