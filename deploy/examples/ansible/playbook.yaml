# Declares the keys, workloads and policy of a running broker. See docs/guides/configuration-management.md.
- name: Configure Lastmile
  hosts: lastmile
  become: true
  gather_facts: false
  vars:
    lastmile_instance: /etc/lastmile
    lastmile_trust_domain: example.org
    lastmile_address: lastmile.example.org:7443
    lastmile_operators: ["spiffe://{{ lastmile_trust_domain }}/human/alice"]
    # Only a new workload needs the CA.
    lastmile_ca_dir: /media/usb/lastmile-ca
    lastmile_ca_passphrase_file: /run/lastmile-ca.passphrase
    lastmile_keys:
      - { name: orders/jwt, purpose: sign, algorithm: ES256 }
      - { name: billing/cards, purpose: encrypt, algorithm: A256GCM }
    lastmile_workloads:
      - { name: orders, uses: [orders/jwt], operations: [sign, verify] }
      - { name: billing, uses: [billing/cards], operations: [encrypt, decrypt] }
  environment:
    LASTMILE_INSTANCE: "{{ lastmile_instance }}"

  tasks:
    - name: Create the keys
      ansible.builtin.command: >-
        lastmile keys create {{ item.name | quote }} --if-absent --json
        --purpose {{ item.purpose | quote }} --algorithm {{ item.algorithm | quote }}
      loop: "{{ lastmile_keys }}"
      register: result
      changed_when: result.rc == 0 and (result.stdout | from_json).changed

    - name: Create the workloads' certificates and profiles
      ansible.builtin.command: >-
        lastmile client add {{ item.name | quote }} --target {{ lastmile_address | quote }} --json
        --spiffe-id spiffe://{{ lastmile_trust_domain | quote }}/workload/{{ item.name | quote }}
        --ca-dir {{ lastmile_ca_dir | quote }} --ca-passphrase-file {{ lastmile_ca_passphrase_file | quote }}
      loop: "{{ lastmile_workloads }}"
      register: result
      changed_when: result.rc == 0 and (result.stdout | from_json).changed

    - name: Write the policy
      ansible.builtin.template:
        src: policy.yaml.j2
        dest: "{{ lastmile_instance }}/policy.yaml"
        # The file keeps its group, through which a broker without root reads it.
        mode: "0640"
        validate: lastmile policy check --online %s
      notify: Reload the policy

  handlers:
    - name: Reload the policy
      ansible.builtin.command: lastmile policy reload
