//! The `ai` block of a service, from Consul 2.1. Only the service mesh acts on it, so it is kept among the service's
//! unknown fields, where a snapshot or a Consul client puts it too.

use serde_json::{Map, Value};
use shared_api::service_options::{AI_FIELD, ServiceOptions};
use shared_go::json::is_blank;
use shared_go::unmarshal::{
    self, Decoding, Field, Fields, GoType, INT, JsonError, Struct, TEXT, TEXT_LIST, aliased, field,
};

/// The field of a service in a request.
pub const FIELD: Field = field(AI_FIELD, GoType::Struct(&AI));

const fn block(name: &'static str, go_type: &'static str, fields: &'static [Field]) -> Struct {
    Struct { name, go_type, decoding: Decoding::Inline, fields }
}

static AI: Struct = block(
    "ServiceAI",
    "structs.ServiceAI",
    &[
        field("Role", TEXT),
        aliased("InferenceModel", &["inference_model"], GoType::Struct(&MODEL)),
        aliased("MCPServer", &["mcp_server"], GoType::Struct(&MCP_SERVER)),
        field("Agent", GoType::Struct(&AGENT)),
    ],
);

static MODEL: Struct = block(
    "AIInferenceModel",
    "structs.AIInferenceModel",
    &[
        field("Protocol", TEXT),
        field("Path", TEXT),
        field("Auth", GoType::Struct(&AUTH)),
        field("Defaults", GoType::Struct(&DEFAULTS)),
    ],
);

static DEFAULTS: Struct = block(
    "AIModelDefaults",
    "structs.AIModelDefaults",
    &[aliased("MaxTokens", &["max_tokens"], INT), field("Temperature", GoType::Float)],
);

static MCP_SERVER: Struct = block(
    "AIMCPServer",
    "structs.AIMCPServer",
    &[
        field("Transport", TEXT),
        field("Path", TEXT),
        aliased("ProtocolVersion", &["protocol_version"], TEXT),
        field("Auth", GoType::Struct(&AUTH)),
    ],
);

static AUTH: Struct = block(
    "AIAuth",
    "structs.AIAuth",
    &[field("Type", TEXT), field("Header", TEXT), field("Secret", GoType::Struct(&SECRET))],
);

/// The place of a secret, never its value.
static SECRET: Struct =
    block("AISecret", "structs.AISecret", &[field("Provider", TEXT), field("Path", TEXT), field("Field", TEXT)]);

static AGENT: Struct = block(
    "AIAgent",
    "structs.AIAgent",
    &[
        field("Inference", GoType::Struct(&INFERENCE)),
        field("MCP", GoType::Struct(&MCP)),
        aliased("RateLimits", &["rate_limits"], GoType::Struct(&RATE_LIMITS)),
        field("Interceptor", GoType::Struct(&INTERCEPTOR)),
    ],
);

static INFERENCE: Struct =
    block("AIAgentInference", "structs.AIAgentInference", &[field("Specialization", TEXT_LIST), field("Vendor", TEXT)]);

static MCP: Struct =
    block("AIAgentMCP", "structs.AIAgentMCP", &[field("Port", INT), field("HITL", GoType::Struct(&APPROVAL))]);

static APPROVAL: Struct = block(
    "AIAgentMCPHITL",
    "structs.AIAgentMCPHITL",
    &[field("Port", INT), aliased("ApprovalTimeout", &["approval_timeout"], TEXT)],
);

static RATE_LIMITS: Struct = block(
    "AIAgentRateLimits",
    "structs.AIAgentRateLimits",
    &[
        aliased("ToolCallsPerMinute", &["tool_calls_per_minute"], INT),
        aliased("ToolCallsPerHour", &["tool_calls_per_hour"], INT),
    ],
);

static INTERCEPTOR: Struct = block("AIAgentInterceptor", "structs.AIAgentInterceptor", &[field("Port", INT)]);

/// Takes the options from a service in a request, with its `AI`.
pub fn options_of_request(service: &Fields) -> ServiceOptions {
    let mut options = ServiceOptions::from_consul(service.as_map());
    if let Some(Value::Object(ai)) = service.get(AI_FIELD) {
        keep(ai, &mut options);
    }
    options
}

/// Adds the block `ai` of a configuration file to the options.
pub(super) fn read_block(ai: &Value, options: &mut ServiceOptions) -> Result<(), JsonError> {
    let fields = unmarshal::parse(without_block_lists(ai).to_string().as_bytes(), &AI)?;
    keep(fields.as_map(), options);
    Ok(())
}

fn keep(ai: &Map<String, Value>, options: &mut ServiceOptions) {
    let ai = without_blanks(ai);
    if !ai.is_empty() {
        options.unknown.insert(AI_FIELD.to_owned(), ai.into());
    }
}

/// Leaves out the empty fields, as Consul does.
fn without_blanks(fields: &Map<String, Value>) -> Map<String, Value> {
    let pruned = |value: &Value| value.as_object().map_or_else(|| value.clone(), |inner| without_blanks(inner).into());
    fields.iter().filter(|(_, value)| !is_blank(value)).map(|(name, value)| (name.clone(), pruned(value))).collect()
}

/// Unwraps the blocks that are written as a list with one object.
fn without_block_lists(value: &Value) -> Value {
    match super::convert::single(value) {
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| (name.clone(), without_block_lists(value))).collect()
        }
        _ => value.clone(),
    }
}
