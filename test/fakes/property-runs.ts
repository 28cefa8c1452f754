/** The number of cases of a long property or fuzz test: all with LASTMILE_TEST_RUNS=full, as in .ci/run, else a tenth. */
export function runsOf(full: number): number {
  return process.env['LASTMILE_TEST_RUNS'] === 'full' ? full : Math.ceil(full / 10);
}
