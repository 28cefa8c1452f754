/** Skews a broker's wall clock (`--import=…/skewed-clock.ts?ms=90000`). Its children are unaffected. */

const STEP_MS = 600_000;

let skewMs = Number(new URL(import.meta.url).searchParams.get('ms'));
// A step of a running broker's clock makes its time uncertain.
process.on('SIGUSR2', () => {
  skewMs += STEP_MS;
  process.stderr.write('the clock has stepped\n');
});
const trueNow = Date.now;
Date.now = () => trueNow() + skewMs;
globalThis.Date = new Proxy(Date, {
  construct: (target, parameters, made) =>
    Reflect.construct(target, parameters.length === 0 ? [Date.now()] : parameters, made),
});
