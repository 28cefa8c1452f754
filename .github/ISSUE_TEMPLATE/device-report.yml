name: Device report
description: Report that an HSM, smart card or PKCS#11 module works with Lastmile, or that it does not.
title: "Device: "
body:
  - type: markdown
    attributes:
      value: |
        Run this command with your module, token and PIN file. For a read-only token, add `--key-label` with the label of an existing key.

        ```sh
        sudo lastmile doctor --module /opt/hsm/lib/libpkcs11.so --label payments --pin-file token.pin --report doctor.json
        ```

        `doctor.json` has no PIN, environment values, labels, serials or module output. **Do not paste the terminal output or `--json`**, which include your settings.
  - type: input
    id: device
    attributes:
      label: Device
      description: Name the model, its firmware and mode, and the version of the vendor's software.
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report
      description: Attach `doctor.json`. The command writes it even if the module fails to load.
    validations:
      required: true
  - type: textarea
    id: broker
    attributes:
      label: What the broker did
      description: If you ran a broker on the device, say whether it agreed with the verdict.
