// Summarises vitest's JSON report for .ci/run. Prints "passed failed skipped", then one line per test area with its own
// time budget ("part SECONDS NAME"), per file ("file SECONDS NAME" and "share MILLISECONDS NAME"), per skipped group of
// tests that needs the outside vectors ("vectors NAME") and per failure ("failed NAME: ERROR").
// Arguments: the report's path and vitest's exit code.
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';

/** The test areas that have their own time budget in .ci/run, matched by path. */
const PARTS = {
  rotation: /^test\/(?!journeys\/).*\brotation\b/,
  identity: /^test\/.*\bidentity\b/,
  audit: /^test\/.*\baudit\b/,
  'cluster and images': /^test\/.*\b(cluster|images?|container)\b/,
};

const [path = '', code = '1'] = process.argv.slice(2);
let report;
try {
  report = JSON.parse(readFileSync(path, 'utf8'));
} catch (error) {
  process.stdout.write(
    `0 1 0\nfailed no report: ${oneLine(error instanceof Error ? error.message : error)}\n`,
  );
  process.exit();
}
const failures = report.testResults.flatMap(({ name, status, message, assertionResults }) => {
  const file = relative(process.cwd(), name);
  const failed = assertionResults.filter((test) => test.status === 'failed');
  // A file that failed to load, or whose hooks failed, counts as one failure.
  if (status === 'failed' && failed.length === 0) return [withError(file, message)];
  return failed.map((test) =>
    withError([file, ...test.ancestorTitles, test.title].join(' > '), test.failureMessages?.[0]),
  );
});
if (failures.length === 0 && (code !== '0' || report.success !== true))
  failures.push(`vitest ended with ${code} though no test failed: see its output`);
const skipped = report.numPendingTests + report.numTodoTests;
process.stdout.write(`${report.numPassedTests} ${failures.length} ${skipped}\n`);

for (const [part, where] of Object.entries(PARTS)) {
  const files = report.testResults.filter(({ name }) => where.test(relative(process.cwd(), name)));
  const milliseconds = files.reduce((sum, { startTime, endTime }) => sum + endTime - startTime, 0);
  if (files.length > 0) process.stdout.write(`part ${Math.ceil(milliseconds / 1000)} ${part}\n`);
}
for (const [result, share] of sharesOfTime(report.testResults)) {
  const file = relative(process.cwd(), result.name);
  process.stdout.write(`file ${Math.ceil((result.endTime - result.startTime) / 1000)} ${file}\n`);
  process.stdout.write(`share ${Math.ceil(share)} ${file}\n`);
}
for (const name of new Set(report.testResults.flatMap(skippedWithoutVectors))) {
  process.stdout.write(`vectors ${name}\n`);
}
for (const failure of failures) process.stdout.write(`failed ${failure}\n`);

/** Returns the milliseconds that each file added to the run. Files that run side by side divide that time equally. */
function sharesOfTime(results) {
  const shares = new Map(results.map((result) => [result, 0]));
  const moments = results.flatMap(({ startTime, endTime }) => [startTime, endTime]).sort((a, b) => a - b);
  let from = moments[0];
  for (const to of moments) {
    const running = results.filter(({ startTime, endTime }) => startTime <= from && to <= endTime);
    for (const result of running) shares.set(result, shares.get(result) + (to - from) / running.length);
    from = to;
  }
  return shares;
}

/** Returns a file's skipped tests, or their `describe` blocks, whose titles name the outside vectors. */
function skippedWithoutVectors({ name, assertionResults }) {
  const skippedTests = assertionResults.filter(({ status }) => status === 'skipped');
  return skippedTests.flatMap(({ ancestorTitles, title }) => {
    const titles = [...ancestorTitles, title];
    const last = titles.findIndex((each) => each.includes('shared/vectors'));
    if (last < 0) return [];
    return oneLine([relative(process.cwd(), name), ...titles.slice(0, last + 1)].join(' > '));
  });
}

/** Appends the error and its first stack frame in the project, because a CI service may keep only the end of the log. */
function withError(name, error) {
  if (!error) return oneLine(name);
  const [message, ...frames] = error.split(/\n +at /);
  const root = `${process.cwd()}/`;
  const frame = frames.find((line) => line.includes(root) && !line.includes('/node_modules/'));
  return `${oneLine(name)}: ${oneLine(message)}${frame ? ` at ${oneLine(frame.replace(root, ''))}` : ''}`;
}

function oneLine(text) {
  return String(text).replaceAll(/\s+/g, ' ').slice(0, 300);
}
