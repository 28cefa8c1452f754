// A CommonJS user of lastmile-client, which the tests load with `require`, bundle, and run under Jest.
const { connect, LastmileError } = require('lastmile-client');

exports.run = async (instance) => {
  const dataKeyCache = { maxAgeMs: 60_000, maxUses: 10 };
  const options = { profile: 'payments', instance, strict: true, deadlineMs: 60_000, dataKeyCache };
  const client = await connect({ ...options, evidence: [], proof: 'always' });
  try {
    const request = { key: 'payments/jwt', message: new Uint8Array([1, 2, 3]) };
    const { valid } = await client.verify({ ...request, ...(await client.sign(request)) });
    const bound = { key: 'payments/data', encryptionContext: { customer: 'acme' } };
    const { plaintext } = await client.open({
      ...bound,
      ...(await client.seal({ ...bound, plaintext: 'field' })),
    });
    const denial = await client.sign({ ...request, key: 'billing/invoices' }).catch((error) => error);
    const absent = await connect({ ...options, profile: 'absent' }).catch((error) => error);
    const reasons = [denial, absent].map((error) => error instanceof LastmileError && error.reason);
    return [valid, plaintext.toString('utf8'), ...reasons].join(' ');
  } finally {
    client.close();
  }
};
