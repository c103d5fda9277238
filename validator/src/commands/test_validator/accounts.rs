//! Reads the accounts and programs of a test genesis from files and from another cluster.

use {
    super::standard::standard_accounts,
    crate::args::{PublicCluster, TestValidatorArgs},
    serde::Deserialize,
    serde_json::{Value, json},
    solana_account::Account,
    solana_program_binaries::bpf_loader_upgradeable_program_accounts,
    std::{
        env,
        fmt::Display,
        fs, io,
        path::{Path, PathBuf},
    },
    tandem_admin::rpc_client::RpcClient,
    tandem_config::account_file::{ACCOUNT_BYTES_MAX, account_of, parse_account_file},
    tandem_env::{
        exit::Failure,
        limits::{read_file, read_text},
    },
    tandem_genesis::DevelopmentGenesis,
    tandem_identity::read_existing_keypair,
    tandem_types::{Keypair, Pubkey, Signer},
};

type KeyedAccount = (Pubkey, Account);

/// Returns the default genesis accounts and those that flags add. For a repeated address, the later one wins.
pub fn read(args: &TestValidatorArgs, plan: &DevelopmentGenesis) -> Result<Vec<KeyedAccount>, Failure> {
    let mut accounts = standard_accounts(plan, mint(args)?);
    if let Some(url) = &args.url {
        accounts.extend(clone(url, args)?);
    }
    for folder in &args.account_dir {
        let listed: io::Result<Vec<PathBuf>> =
            fs::read_dir(folder).and_then(|files| files.map(|file| Ok(file?.path())).collect());
        let mut files = listed.map_err(|error| wrong("--account-dir", folder, error))?;
        files.sort();
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "json")) {
            accounts.push(account_file(file, None).map_err(|cause| wrong("--account-dir", file, cause))?);
        }
    }
    for [address, file] in args.account.as_chunks().0 {
        let address = (address != "-").then(|| address_of(address)).transpose()?;
        accounts.push(account_file(&find(file), address).map_err(|cause| wrong("--account", file.as_ref(), cause))?);
    }
    let fixed = args.bpf_program.as_chunks::<2>().0.iter().map(|[id, file]| ("--bpf-program", id, file, "none"));
    let upgradeable = args.upgradeable_program.as_chunks::<3>().0.iter();
    let upgradeable = upgradeable.map(|[id, file, authority]| ("--upgradeable-program", id, file, authority.as_str()));
    for (flag, id, file, authority) in fixed.chain(upgradeable) {
        let code = read_file(find(file), ACCOUNT_BYTES_MAX).map_err(|error| wrong(flag, file.as_ref(), error))?;
        if !code.starts_with(b"\x7fELF") {
            return Err(wrong(flag, file.as_ref(), "the file is not a compiled program"));
        }
        let authority = if authority == "none" { Pubkey::default() } else { address_of(authority)? };
        let program = bpf_loader_upgradeable_program_accounts(&address_of(id)?, &code, &authority, &plan.rent);
        accounts.extend(program.map(|(key, account)| (key, Account { rent_epoch: 0, ..account })));
    }
    Ok(accounts)
}

fn wrong(flag: &str, file: &Path, cause: impl Display) -> Failure {
    Failure::usage(format!("{flag} {}: {cause}", file.display()))
}

fn find(file: &str) -> PathBuf {
    let fixture = Path::new("tests/fixtures").join(file);
    if fixture.exists() && !Path::new(file).exists() { fixture } else { file.into() }
}

fn address_of(text: &str) -> Result<Pubkey, Failure> {
    text.parse().or_else(|_| read_existing_keypair(text.as_ref()).map(|keypair| keypair.pubkey()))
}

/// Returns the address that gets the test genesis's SOL: `--mint`, the Solana CLI's keypair, or else an unowned one.
fn mint(args: &TestValidatorArgs) -> Result<Pubkey, Failure> {
    #[derive(Deserialize)]
    struct CliConfig {
        keypair_path: PathBuf,
    }
    if let Some(mint) = &args.mint {
        return address_of(mint);
    }
    let folder = env::home_dir().unwrap_or_default().join(".config/solana");
    let file = args.cli_config.clone().unwrap_or_else(|| folder.join("cli/config.yml"));
    let text = read_text(&file).map_err(|error| error.to_string());
    let keypair = match text.and_then(|text| serde_norway::from_str(&text).map_err(|error| error.to_string())) {
        Ok(CliConfig { keypair_path }) => keypair_path,
        Err(cause) if args.cli_config.is_some() => return Err(wrong("--cli-config", &file, cause)),
        Err(_) => folder.join("id.json"),
    };
    Ok(read_existing_keypair(&keypair).unwrap_or_else(|_| Keypair::new()).pubkey())
}

fn account_file(file: &Path, address: Option<Pubkey>) -> Result<KeyedAccount, String> {
    let bytes = read_file(file, 2 * ACCOUNT_BYTES_MAX).map_err(|error| error.to_string())?;
    parse_account_file(&bytes, address)
}

fn clone(url: &str, args: &TestValidatorArgs) -> Result<Vec<KeyedAccount>, Failure> {
    let url = match url {
        "m" | "mainnet-beta" => PublicCluster::MainnetBeta.settings().rpc_url,
        "t" | "testnet" => PublicCluster::Testnet.settings().rpc_url,
        "d" | "devnet" => PublicCluster::Devnet.settings().rpc_url,
        "l" | "localhost" => "http://localhost:8899",
        url => url,
    };
    let rpc = RpcClient::at(url).map_err(|cause| Failure::usage(format!("--url {url}: {cause}")))?;
    let fetch = |address: Pubkey| -> Result<Option<KeyedAccount>, Failure> {
        let failed = |cause: String| Failure::failed(format!("cannot copy {address}: {cause}"));
        let params = json!([address.to_string(), { "encoding": "base64", "commitment": "confirmed" }]);
        let answer: Value = rpc.call("getAccountInfo", params).map_err(|error| failed(error.to_string()))?;
        let Some(found) = answer.get("value").filter(|value| !value.is_null()) else { return Ok(None) };
        let mut account = account_of(found).map_err(failed)?;
        // A program cannot be called before the slot of its deployment, which belongs to the other cluster.
        if account.owner == UPGRADEABLE_LOADER && account.data.starts_with(&[3, 0, 0, 0]) {
            account.data.iter_mut().skip(4).take(8).for_each(|byte| *byte = 0);
        }
        Ok(Some((address, account)))
    };
    let code = |program: &Pubkey| Pubkey::find_program_address(&[program.as_ref()], &UPGRADEABLE_LOADER).0;
    let programs = args.clone_upgradeable_program.iter().flat_map(|program| [*program, code(program)]);
    let missing = |address: Pubkey| Failure::usage(format!("the cluster of --url has no account {address}"));
    let required = args.clone.iter().copied().chain(programs).map(|key| fetch(key)?.ok_or_else(|| missing(key)));
    required.chain(args.maybe_clone.iter().filter_map(|key| fetch(*key).transpose())).collect()
}

const UPGRADEABLE_LOADER: Pubkey = Pubkey::from_str_const("BPFLoaderUpgradeab1e11111111111111111111111");
