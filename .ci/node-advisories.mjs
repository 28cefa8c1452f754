// Fails if Node has published a security release after a version in ./package.json, in the same major version.
// Reads https://nodejs.org/dist/index.json on standard input. This file is plain JavaScript, for the system's Node.
import { readFileSync } from 'node:fs';
import { json } from 'node:stream/consumers';

const releases = await json(process.stdin);
const { optionalDependencies } = JSON.parse(readFileSync('package.json', 'utf8'));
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

for (const [name, version] of Object.entries(optionalDependencies)) {
  const problem = problemOf(`v${version}`);
  process.stdout.write(`${name} ${version} ${problem ?? 'has every security fix'}\n`);
  if (problem !== undefined) process.exitCode = 1;
}
