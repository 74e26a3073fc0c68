//! The macro that declares the five commands of a resource type from its flags.

/// Declares `Verb` and `run` for a type of `plan::catalog`. It imports nothing. This example has every part; those
/// marked "optional" can be left out, and the order is fixed.
///
/// ```text
/// commands! {
///     kind: catalog::SCHEMA,
///     command: "schema",
///     name: "Help for a new name",
///     parent: {                                   // optional; a flag of all five, named after the parent's noun
///         /// Name of the registry
///         #[arg(long)]
///         registry
///     },
///     required: { FLAG… },                        // required by `create`, optional in `update`; may be empty
///     optional: { FLAG… },                        // may be empty
///     #[command(about = "Other help")]            // optional, before each of the five
///     create: CreateSchemaRequest { FLAG… },      // flags of `create` alone; may be empty
///     list: ListSchemasRequest { FLAG… },         // or just `list,`
///     describe: DescribeSchemaRequest { FLAG… } => with_content,   // or just `describe,`
///     update: UpdateSchemaRequest { FLAG… },      // flags of `update` alone; may be empty
///     delete,
///     columns: [("NAME", "Name")],                // header and JSON name
///     wide: [("ARN", "Arn")],
///     more: OwnVerb => run_own,                   // optional; a public `Subcommand`, and an async function like `run`
/// }
/// ```
///
/// `--description`, `--prefix` and the options of reads and writes are built in. A FLAG has help, clap's attributes, a
/// type, and the request's field, which may be nested (`a.b`). An omitted flag leaves its field unset. The type is that
/// of the field, `i32` for an enum, or the input of a reader from [`super::flags`]:
///
/// ```text
/// /// Help
/// #[arg(long, value_name = "COUNT")]
/// rate: u32 => max_requests_per_second,
/// #[arg(long, ignore_case = true, value_parser = one_of([("off", Mode::Off), ("warn", Mode::Warn)]))]
/// mode: i32 => mode,
/// #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
/// paused: bool => paused,
/// #[arg(long, value_name = "JSON")]
/// policy: String => policy = document("--policy"),
/// #[arg(long, value_name = "FILE")]
/// secret_file: PathBuf => secret = secret("--secret-file"),
/// #[arg(long = "tag", value_name = "KEY=VALUE")]
/// tags: Vec<String> => tags = pairs("--tag"),
/// ```
///
/// After `create`, `describe` and `update`, `=> FUNCTION` names a `fn(CliOutcome, &Response) -> CliOutcome` that adds to
/// the output. Warnings and secrets in a response are shown without it. To let the cluster choose the name, put
/// `#[command(mut_arg("name", |it| it.required(false).default_value("").hide_default_value(true)))]` before `create`.
/// A type with other commands, or whose flags do not map to fields one by one, gives [rows](super::rows) instead.
macro_rules! commands {
    ($ctx:ident; $($rows:tt)+) => { $crate::verbs::resource::rows::rows! { $ctx; $($rows)+ } };
    (
        kind: $kind:expr,
        command: $command:literal,
        name: $name_help:literal,
        $(parent: { $(#[$parent_meta:meta])+ $parent:ident $(,)? },)?
        required: { $($(#[$r_meta:meta])+ $r:ident: $r_type:ty => $($r_to:ident).+ $(= $r_read:ident($r_flag:literal))?,)* },
        optional: { $($(#[$o_meta:meta])+ $o:ident: $o_type:ty => $($o_to:ident).+ $(= $o_read:ident($o_flag:literal))?,)* },
        $(#[$create_meta:meta])*
        create: $creates:ident {
            $($(#[$c_meta:meta])+ $c:ident: $c_type:ty => $($c_to:ident).+ $(= $c_read:ident($c_flag:literal))?,)*
        } $(=> $created:ident)?,
        $(#[$list_meta:meta])*
        list $(: $lists:ident { $($(#[$l_meta:meta])+ $l:ident: $l_type:ty => $l_to:ident,)+ })?,
        $(#[$describe_meta:meta])*
        describe $(: $describes:ident { $($(#[$d_meta:meta])+ $d:ident: $d_type:ty => $d_to:ident,)+ })?
        $(=> $described:ident)?,
        $(#[$update_meta:meta])*
        update: $updates:ident {
            $($(#[$u_meta:meta])+ $u:ident: $u_type:ty => $($u_to:ident).+ $(= $u_read:ident($u_flag:literal))?,)*
        } $(=> $updated:ident)?,
        $(#[$delete_meta:meta])*
        delete,
        columns: $columns:expr,
        wide: $wide:expr,
        $(more: $own:ty => $run_own:ident,)?
    ) => {
        /// The subcommands.
        #[derive(Debug, clap::Subcommand)]
        pub enum Verb {
            /// Creates a resource.
            #[command(about = format!("Create {}", $kind.one()))]
            $(#[$create_meta])*
            Create(Create),
            /// Lists resources.
            #[command(about = format!("List the account's {}", $kind.plural))]
            $(#[$list_meta])*
            List(List),
            /// Shows a resource.
            #[command(about = format!("Show everything about {}", $kind.one()))]
            $(#[$describe_meta])*
            Describe(Describe),
            /// Updates a resource.
            #[command(about = format!("Update {}; omitted settings stay unchanged", $kind.one()))]
            $(#[$update_meta])*
            Update(Update),
            /// Deletes a resource.
            #[command(about = format!("Delete {}", $kind.one()))]
            $(#[$delete_meta])*
            Delete(Delete),
            $(
                /// The type's own subcommands.
                #[command(flatten)]
                Own($own),
            )?
        }

        /// The resource to create.
        #[derive(Debug, clap::Args)]
        pub struct Create {
            #[doc = $name_help]
            name: String,
            $($(#[$parent_meta])+ $parent: String,)?
            $($(#[$r_meta])+ #[arg(required = true)] $r: Option<$r_type>,)*
            $($(#[$o_meta])+ $o: Option<$o_type>,)*
            $($(#[$c_meta])+ $c: Option<$c_type>,)*
            /// Description, at most 512 characters
            #[arg(long, default_value = "", hide_default_value = true)]
            description: String,
            #[command(flatten)]
            writing: $crate::verbs::WriteArgs,
        }

        /// Which resources to list.
        #[derive(Debug, clap::Args)]
        pub struct List {
            $($(#[$parent_meta])+ $parent: String,)?
            /// List only names that start with this prefix
            #[arg(long, default_value = "", hide_default_value = true)]
            prefix: String,
            $($($(#[$l_meta])+ $l: Option<$l_type>,)+)?
            #[command(flatten)]
            reading: $crate::verbs::ReadArgs,
        }

        /// The resource to show.
        #[derive(Debug, clap::Args)]
        pub struct Describe {
            /// Name
            name: String,
            $($(#[$parent_meta])+ $parent: String,)?
            $($($(#[$d_meta])+ $d: Option<$d_type>,)+)?
            #[command(flatten)]
            reading: $crate::verbs::ReadArgs,
        }

        /// The settings to update.
        #[derive(Debug, clap::Args)]
        #[command(group = clap::ArgGroup::new("change").required(true).multiple(true)
            .args([$(stringify!($r),)* $(stringify!($o),)* $(stringify!($u),)* "description"]))]
        pub struct Update {
            /// Name
            name: String,
            $($(#[$parent_meta])+ $parent: String,)?
            $($(#[$r_meta])+ $r: Option<$r_type>,)*
            $($(#[$o_meta])+ $o: Option<$o_type>,)*
            $($(#[$u_meta])+ $u: Option<$u_type>,)*
            /// Description, at most 512 characters; empty for none
            #[arg(long)]
            description: Option<String>,
            #[command(flatten)]
            writing: $crate::verbs::WriteArgs,
        }

        /// The resource to delete.
        #[derive(Debug, clap::Args)]
        pub struct Delete {
            /// Name
            name: String,
            $($(#[$parent_meta])+ $parent: String,)?
            #[command(flatten)]
            writing: $crate::verbs::WriteArgs,
        }

        /// Runs the subcommand.
        ///
        /// # Errors
        /// Fails if the input is invalid or an API call fails.
        pub async fn run(
            verb: Verb,
            ctx: &mut $crate::verbs::CliContext,
        ) -> Result<$crate::verbs::CliOutcome, bascule_cli_io::error::Error> {
            use bascule_api::fields::Fields;
            use $crate::verbs::resource::{self, set_field};

            // The slice is empty for a type without a parent.
            let key = |parent: &[&str], name: &str| $kind.key(&parent.concat(), name);
            match verb {
                Verb::Create(args) => {
                    let mut request: $creates = key(&[$(args.$parent.as_str())?], &args.name).converted();
                    request.description = args.description;
                    $(set_field!(request, ctx, args.$r, $($r_to).+ $(= $r_read($r_flag))?);)*
                    $(set_field!(request, ctx, args.$o, $($o_to).+ $(= $o_read($o_flag))?);)*
                    $(set_field!(request, ctx, args.$c, $($c_to).+ $(= $c_read($c_flag))?);)*
                    let reply = resource::create(&$kind, $command, Fields::of(&request), &args.writing, ctx).await?;
                    $(let reply = reply.map($created);)?
                    Ok(reply.outcome)
                }
                Verb::List(args) => {
                    let mut values = $kind.operations.list.request(&key(&[$(args.$parent.as_str())?], ""));
                    values.set_text("name_prefix", args.prefix);
                    $(
                        let mut request: $lists = values.message();
                        $(set_field!(request, ctx, args.$l, $l_to);)+
                        let values = Fields::of(&request);
                    )?
                    resource::list(&$kind, values, &$columns, &$wide, args.reading, ctx).await
                }
                Verb::Describe(args) => {
                    let values = key(&[$(args.$parent.as_str())?], &args.name);
                    $(
                        let mut request: $describes = values.converted();
                        $(set_field!(request, ctx, args.$d, $d_to);)+
                        let values = Fields::of(&request);
                    )?
                    let reply = resource::describe(&$kind, values, args.reading, ctx).await?;
                    $(let reply = reply.map($described);)?
                    Ok(reply.outcome)
                }
                Verb::Update(args) => {
                    let mut request: $updates = key(&[$(args.$parent.as_str())?], &args.name).converted();
                    request.description = args.description;
                    $(set_field!(request, ctx, args.$r, $($r_to).+ $(= $r_read($r_flag))?);)*
                    $(set_field!(request, ctx, args.$o, $($o_to).+ $(= $o_read($o_flag))?);)*
                    $(set_field!(request, ctx, args.$u, $($u_to).+ $(= $u_read($u_flag))?);)*
                    let reply = resource::update(&$kind, Fields::of(&request), &args.writing, ctx).await?;
                    $(let reply = reply.map($updated);)?
                    Ok(reply.outcome)
                }
                Verb::Delete(args) => {
                    let values = key(&[$(args.$parent.as_str())?], &args.name);
                    resource::delete(&$kind, values, &args.writing, ctx).await
                }
                $(Verb::Own(own) => Box::pin($run_own(own, ctx)).await,)?
            }
        }
    };
}

/// Sets a field of a request, if its flag was given.
macro_rules! set_field {
    ($request:ident, $ctx:ident, $given:expr, $field:ident $(.$inner:ident)* $(= $read:ident($flag:literal))?) => {
        if let Some(value) = $given {
            $(let value = $read($flag, value, &mut $ctx.inputs)?;)?
            $request.$field$(.get_or_insert_default().$inner)* = value.into();
        }
    };
}

pub(crate) use {commands, set_field};
