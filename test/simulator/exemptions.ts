/** Says which RPCs need no action. simulator.test.ts requires every other one to succeed in its runs. */

/** The names of the methods that change nothing, apart from their audit entry. */
export const READS =
  /\.(Get|List|Watch|Count|Query$|Tail$|Export$|ReadTile$|AttestBroker$|PlanRotations$|DiffConfiguration$|CheckPolicy$|ExplainPolicy$)/;

const NO_SUPERVISOR = 'acts on the supervisor process and its sockets, which are not simulated';

export const EXEMPTIONS: Readonly<Record<string, string>> = {
  'KeyUse.SignStream': 'carries Sign requests, and its stream ends at the gateway',
  'Attestation.Attest': 'needs the verifier process; simulated callers have X.509-SVIDs',
  'Admin.UpgradeBroker': NO_SUPERVISOR,
  'Admin.RollBackBroker': NO_SUPERVISOR,
  'Admin.DrainBroker': NO_SUPERVISOR,
  'Admin.ChangePin': 'depends on the receipt file of a real worker process; the simulated HSM has no PIN',
  'Admin.SwapModule': 'loads another PKCS#11 module, and the simulated HSM needs none',
  'Admin.AcknowledgeFindings':
    'closes a finding about use that bypassed the brokers, which nobody in the simulation attempts',
  'Audit.RecordRelint': 'stores the result of an outside certificate linter, which changes no decision',
};
