/** Runs the test container's entry point as a service of a GitLab job, whose variables it inherits. */

import { expect, test } from 'vitest';
import { connect } from '../../../broker/client/client.ts';
import { startTestContainer } from '../../fakes/instance/test-container.ts';

test("serves its own keys and clients whatever the job's LASTMILE variables are", async () => {
  await using container = await startTestContainer({
    LASTMILE_INSTANCE: 'ci',
    LASTMILE_AS: 'gitlab',
    LASTMILE_TIMEOUT: 'soon',
    LASTMILE_ARCHIVE: 'absent',
    LASTMILE_CA_DIR: 'absent',
    LASTMILE_CA_PASSPHRASE_FILE: 'absent',
  });
  const profile = await (await fetch(`${container.url}/clients/checkout`)).json();
  await using client = await connect({ profile });
  expect((await client.sign({ key: 'shop/receipts', message: 'order 17' })).signature).toHaveLength(64);
});
